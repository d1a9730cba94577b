package testhook

// Program replaces the path of the main package, under which a router registers its consumers. A test puts it into the
// context of Run, so that one binary can play several programs.
type Program string
