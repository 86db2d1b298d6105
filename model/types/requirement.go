package types

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Requirement is a program that a node must have, as in "python3 >= 3.11".
type Requirement struct {
	Program  string
	Operator string // "": any version will do
	Version  string
}

var versionOperators = []string{"=", "<", "<=", ">", ">="}

// ParseRequirement reads NAME, or NAME OPERATOR VERSION.
func ParseRequirement(text string) (Requirement, error) {
	f := strings.Fields(text)
	if len(f) != 1 && len(f) != 3 {
		return Requirement{}, fmt.Errorf("%q is not the name of a program, optionally followed by an operator and a version", text)
	}
	r := Requirement{Program: f[0]}
	if strings.ContainsAny(r.Program, "/,;=<>$'\"\\`|&") || strings.HasPrefix(r.Program, "-") || len(r.Program) > 64 {
		return Requirement{}, fmt.Errorf("%q is not the name of a program", r.Program)
	}
	if len(f) == 1 {
		return r, nil
	}
	r.Operator, r.Version = f[1], f[2]
	if !slices.Contains(versionOperators, r.Operator) {
		return Requirement{}, fmt.Errorf("%q is none of %s", r.Operator, strings.Join(versionOperators, " "))
	}
	if FindVersion(r.Version) != r.Version {
		return Requirement{}, fmt.Errorf("%q is not a version: write numbers separated by dots", r.Version)
	}
	return r, nil
}

func (r Requirement) String() string {
	if r.Operator == "" {
		return r.Program
	}
	return r.Program + " " + r.Operator + " " + r.Version
}

// Accepts reports whether a version will do. Only as many numbers are compared as the requirement has: 3.11.2 is "= 3.11".
func (r Requirement) Accepts(version string) bool {
	want, have := strings.Split(r.Version, "."), strings.Split(version, ".")
	order := 0
	for i := 0; i < len(want) && order == 0; i++ {
		a, b := 0, 0
		if i < len(have) {
			a, _ = strconv.Atoi(have[i])
		}
		b, _ = strconv.Atoi(want[i])
		order = a - b
	}
	switch r.Operator {
	case "":
		return true
	case "=":
		return order == 0
	case "<":
		return order < 0
	case "<=":
		return order <= 0
	case ">":
		return order > 0
	}
	return order >= 0
}

// FindVersion returns the first version in a program's output; "" if there is none. A version is numbers separated by
// dots, at the beginning of a word or after a "v" or a slash.
func FindVersion(said string) string {
	for i := range len(said) {
		if !digit(said, i) || i > 0 && !strings.ContainsRune(" \t\n(\"v/-go", rune(said[i-1])) {
			continue
		}
		end := i
		for digit(said, end) || end > i && end < len(said) && said[end] == '.' && digit(said, end+1) {
			end++
		}
		if end-i <= 32 {
			return said[i:end]
		}
	}
	return ""
}

func digit(s string, i int) bool { return i < len(s) && s[i] >= '0' && s[i] <= '9' }
