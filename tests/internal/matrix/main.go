// Command matrix runs the tests on other versions and clusters of the servers. "make test-matrix" calls it.
//
//	go run ./tests/internal/matrix -gotestsum PROGRAM [-only REGEXP] -- [GO TEST FLAGS]
//
// Run it in the repository root. It installs and starts the servers of each entry.
package main

import (
	"flag"
	"fmt"
	"os"
)

func main() {
	gotestsum := flag.String("gotestsum", "gotestsum", "absolute path of the program that runs go test")
	only := flag.String("only", "", "regular expression that selects entries")
	flag.Parse()

	if err := runMatrix(*gotestsum, *only, flag.Args()); err != nil {
		_, _ = fmt.Fprintln(os.Stderr, "matrix:", err)
		os.Exit(1)
	}
}
