package logline

// RiskEvents lists the event of every [Risk], sorted. A router cannot collect them from the
// declarations, because a program need not import every package. tests/docs checks the list.
var RiskEvents = []string{}
