// Package scaffold guesses a first model from the files of a project. It reads only the fs.FS that it is given, and runs nothing.
package scaffold

import (
	"cmp"
	"io/fs"
	"regexp"
	"strconv"
	"strings"

	"golang.org/x/text/unicode/norm"

	"github.com/isonomia-mesh/isonomia/internal/text/textfile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Kind is a kind of project.
type Kind string

// The kinds of projects.
const (
	Go         Kind = "go"
	Rust       Kind = "rust"
	Python     Kind = "python"
	Node       Kind = "node"
	Procfile   Kind = "procfile"
	Dockerfile Kind = "dockerfile"
	Static     Kind = "static"
	Executable Kind = "executable"
	Example    Kind = "example"
)

// Files in the project's directory.
const (
	ModelFile = "services.hcl"
	ImageFile = "image.tar" // the user builds it from the Dockerfile
)

// Guess is what a project seems to be, and how it runs.
type Guess struct {
	Kind    Kind     `json:"kind"`
	Service string   `json:"service"`
	Found   string   `json:"found"`           // for people
	Notes   []string `json:"notes,omitempty"` // what to check

	dir       string   // of the package; "" is the project's
	requires  string   // a program on the node
	build     []string // shell commands
	network   bool     // the build downloads
	command   string   // for a shell
	bin       string   // where the build puts programs
	fixedPort int      // 0: the program reads $PORT
	noPort    bool
	leaveOut  []string // what the build makes anew
}

// Detect examines the project in files, whose directory has that name.
func Detect(files fs.FS, dirName string) Guess {
	p := project{files: files, name: Name(dirName)}
	p.processes = parseProcfile(p.read("Procfile"))
	// Projects in other languages often have a package.json for their assets, and many have an index.html.
	for _, detect := range []func() *Guess{p.golang, p.rust, p.python, p.node, p.procfile, p.dockerfile, p.static, p.executable} {
		g := detect()
		if g == nil {
			continue
		}
		if g.useProcfile(p.processes); g.command == "" && g.Kind != Dockerfile {
			continue
		}
		if g.Kind != Dockerfile && p.has("Dockerfile") {
			g.note("The Dockerfile is not used. To run its image instead, see docs/IMAGES.md.")
		}
		if p.has(".env") {
			g.note(".env stays here. Put its settings into env, and its passwords into secrets: isonomia secret --help")
		}
		g.Service = p.name
		return *g
	}
	return Guess{Kind: Example, Service: p.name, Found: "no program to start, so the model is an example that greets over HTTP"}
}

func (g *Guess) note(text string) { g.Notes = append(g.Notes, text) }

// Name makes the name of a service from any text.
func Name(text string) string {
	text = regexp.MustCompile(`\p{Mn}`).ReplaceAllString(norm.NFKD.String(text), "") // accents
	name := strings.Trim(regexp.MustCompile(`[^a-z0-9]+`).ReplaceAllString(strings.ToLower(text), "-"), "-")
	return cmp.Or(strings.TrimRight(name[:min(len(name), state.MaxNameLength)], "-"), "app")
}

const (
	maxFile    = 1 << 20 // bytes; a larger file counts as empty
	maxMatches = 200     // of one pattern
)

type project struct {
	files     fs.FS
	name      string
	processes []process
}

func (p project) has(name string) bool {
	_, err := fs.Stat(p.files, name)
	return err == nil
}

// isFile is false for a named pipe, whose opening would block.
func (p project) isFile(name string) bool {
	info, err := fs.Stat(p.files, name)
	return err == nil && info.Mode().IsRegular()
}

// read returns the text of a file, or "" if there is none.
func (p project) read(name string) string {
	if !p.isFile(name) {
		return ""
	}
	f, err := p.files.Open(name)
	if err != nil {
		return ""
	}
	defer f.Close()
	text, _ := textfile.Read(f, maxFile)
	return string(text)
}

// find returns the files that match, in the order of the patterns.
func (p project) find(patterns ...string) (names []string) {
	for _, pattern := range patterns {
		matches, _ := fs.Glob(p.files, pattern)
		for _, name := range matches[:min(len(matches), maxMatches)] {
			if p.isFile(name) {
				names = append(names, name)
			}
		}
	}
	return names
}

// capture returns the first group of the first match. Patterns are compiled here, so that other commands do not pay for them.
func capture(pattern, text string) string {
	if m := regexp.MustCompile(pattern).FindStringSubmatch(text); m != nil {
		return m[1]
	}
	return ""
}

func portNumber(text string) int {
	n, err := strconv.ParseUint(text, 10, 16)
	if err != nil {
		return 0
	}
	return int(n)
}

// fixedPort returns the port that a program's source names, or 0 if it seems to read $PORT.
func fixedPort(source string) int {
	if capture(`(["'.${]PORT\b|\bPORT\b.*process\.env)`, source) != "" {
		return 0
	}
	return portNumber(capture(`(?i)(?:\blisten\(|\bport\s*:?=\s*|--port |"(?:0\.0\.0\.0)?:|\(\(["'](?:0\.0\.0\.0)?["'], *)(\d{4,5})\b`, source))
}
