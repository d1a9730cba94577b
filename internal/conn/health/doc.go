// Package health holds the parts of the router's readiness check that involve other packages.
package health
