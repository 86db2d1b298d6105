// Command ci says what each part of CI runs. The script run, beside this file, calls it from the root of the repository.
//
//	ci parts            the parts of make ci-full
//	ci due              the parts of make ci, by the number in .ci/rotation
//	ci tests PART...    package, name and parts of each long test that those parts run
package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
)

func main() {
	if err := runCommand(os.Stdout, ".", os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "ci:", err)
		os.Exit(2)
	}
}

func runCommand(out io.Writer, root checkout, args []string) error {
	rotation, err := root.readRotationNumber()
	if err != nil {
		return err
	}
	switch {
	case slices.Equal(args, []string{"parts"}):
		fmt.Fprintln(out, joinParts(allParts()))
	case slices.Equal(args, []string{"due"}):
		fmt.Fprintln(out, joinParts(partsForRotation(rotation)))
	case len(args) > 1 && args[0] == "tests":
		return listTests(out, root, args[1:], rotation)
	default:
		return errors.New("usage: ci parts | due | tests PART [PART ...]")
	}
	return nil
}

func listTests(out io.Writer, root checkout, names []string, rotation int) error {
	var parts []ciPart
	for _, name := range names {
		if ciPart(name) != partChangedTests && !slices.Contains(allParts(), ciPart(name)) {
			return fmt.Errorf("there is no part %q, only: %s %s", name, joinParts(allParts()), partChangedTests)
		}
		parts = append(parts, ciPart(name))
	}
	all, err := root.readLongTests()
	if err != nil {
		return err
	}
	for _, test := range selectLongTests(all, parts, rotation) {
		in := test.ciParts()
		if !test.isInAnyPart(parts) {
			in = []ciPart{partChangedTests}
		}
		fmt.Fprintf(out, "./%s %s %s\n", test.dir, test.name, joinParts(in))
	}
	return nil
}

func joinParts(parts []ciPart) string {
	names := make([]string, len(parts))
	for i, p := range parts {
		names[i] = string(p)
	}
	return strings.Join(names, " ")
}
