// Builddefects builds nsqlookupd and nsqd with the seeded defects into a directory.
//
//	go run ./internal/testing/defect/builddefects DIRECTORY
package main

import (
	"fmt"
	"os"

	"nsqraft/internal/testing/defect/patch"
)

func main() {
	if len(os.Args) != 2 || os.Args[1] == "" || os.Args[1][0] == '-' {
		fmt.Fprintln(os.Stderr, "usage: go run ./internal/testing/defect/builddefects DIRECTORY")
		os.Exit(2)
	}
	root, err := patch.ModuleRoot()
	if err == nil {
		err = patch.Build(root, os.Args[1])
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "builddefects:", err)
		os.Exit(1)
	}
}
