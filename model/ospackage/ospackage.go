// Package ospackage maps programs that a node lacks to Debian packages, and builds the command that installs them.
package ospackage

import (
	"regexp"
	"slices"
	"strings"
)

// Debian packages that several error messages refer to.
const (
	Runtime    = "runc"
	PostgreSQL = "postgresql"
	Venv       = "python3-venv"
)

// Unknown is the placeholder in an install command for a package whose name the user must find out.
const Unknown = "PACKAGE"

var debianPackageByProgram = map[string]string{
	"bundle": "ruby-bundler", "cargo": "cargo", "cc": "build-essential", "cmake": "cmake", "composer": "composer", "curl": "curl",
	"g++": "build-essential", "gcc": "build-essential", "git": "git", "go": "golang-go", "gunicorn": "gunicorn", "hugo": "hugo",
	"java": "default-jre-headless", "javac": "default-jdk-headless", "make": "make", "mvn": "maven", "nginx": "nginx", "node": "nodejs",
	"npm": "npm", "npx": "npm", "php": "php-cli", "pip": "python3-pip", "pip3": "python3-pip", "pkg-config": "pkg-config",
	"psql": "postgresql-client", "python": "python-is-python3", "python3": "python3", "ruby": "ruby", "rustc": "rustc", "uvicorn": "uvicorn",
}

// Of returns the Debian package that provides a program, or Unknown.
func Of(program string) string {
	if name, ok := debianPackageByProgram[program]; ok {
		return name
	}
	return Unknown
}

// Command returns the command line that installs packages on nodes.
func Command(packages []string, nodes ...string) string {
	set := func(all []string) []string { return slices.Compact(slices.Sorted(slices.Values(all))) }
	return "isonomia node add --install " + strings.Join(set(packages), ",") + " " + strings.Join(set(nodes), " ")
}

// Valid reports whether a package manager would read text as a package name, and not as an option, a file, a pattern, or apt's NAME- for a removal.
func Valid(text string) bool {
	return regexp.MustCompile(`^[a-zA-Z0-9][\w+.-]{0,126}[\w+]$`).MatchString(text) && text != Unknown
}
