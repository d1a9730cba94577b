// Package patterns runs small Watermill programs on Watermill's router and on this library's, with
// duplicates and killed processes, and compares their results. It checks "What changes" in
// docs/adopting.md.
package patterns
