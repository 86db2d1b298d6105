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
	if err := answer(os.Stdout, ".", os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "ci:", err)
		os.Exit(2)
	}
}

func answer(out io.Writer, root checkout, args []string) error {
	rotation, err := root.rotation()
	if err != nil {
		return err
	}
	switch {
	case slices.Equal(args, []string{"parts"}):
		fmt.Fprintln(out, join(allParts()))
	case slices.Equal(args, []string{"due"}):
		fmt.Fprintln(out, join(partsOfARun(rotation)))
	case len(args) > 1 && args[0] == "tests":
		return listTests(out, root, args[1:], rotation)
	default:
		return errors.New("usage: ci parts | due | tests PART [PART ...]")
	}
	return nil
}

func listTests(out io.Writer, root checkout, names []string, rotation int) error {
	var parts []part
	for _, name := range names {
		if part(name) != changed && !slices.Contains(allParts(), part(name)) {
			return fmt.Errorf("there is no part %q, only: %s %s", name, join(allParts()), changed)
		}
		parts = append(parts, part(name))
	}
	all, err := root.longTests()
	if err != nil {
		return err
	}
	for _, test := range choose(all, parts, rotation) {
		in := test.parts()
		if !test.isIn(parts) {
			in = []part{changed}
		}
		fmt.Fprintf(out, "./%s %s %s\n", test.dir, test.name, join(in))
	}
	return nil
}

func join(parts []part) string {
	names := make([]string, len(parts))
	for i, p := range parts {
		names[i] = string(p)
	}
	return strings.Join(names, " ")
}
