// Package drivers runs the conformance suite on each tested SQL driver. Its tests need the build tag matrix.
package drivers
