// Package purego runs the conformance suite on the SQLite drivers of glebarez and ncruces, which register the
// same names as those of modernc and mattn. Its tests need the build tag matrix.
package purego
