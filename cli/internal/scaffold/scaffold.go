// Package scaffold guesses a first model from the files of a project. It reads only the fs.FS that it is given, and runs nothing.
package scaffold

import (
	"cmp"
	"errors"
	"io/fs"
	"regexp"
	"strconv"
	"strings"

	"golang.org/x/text/unicode/norm"

	"github.com/isonomia-mesh/isonomia/internal/text/textfile"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/ospackage"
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
	Compose    Kind = "compose" // needs no model
)

// ModelFile is the model in the project's directory.
const ModelFile = "services.hcl"

// Options are what the user asks for.
type Options struct {
	Host       string // to publish the service under
	Health     string // a path, instead of the guessed one
	Database   bool   // PostgreSQL
	Replicas   int    // of the database
	Dockerfile bool   // use it, whatever else the project has
}

// Guess is what a project seems to be, and how it runs.
type Guess struct {
	Kind     Kind     `json:"kind"`
	Service  string   `json:"service"`
	Found    string   `json:"found"`              // for people
	Notes    []string `json:"notes,omitempty"`    // what to check
	Packages []string `json:"packages,omitempty"` // of Debian, which the nodes need

	opts      Options
	dir       string   // of the package; "" is the project's
	requires  string   // a program on the node
	build     []string // shell commands
	network   bool     // the build downloads
	command   string   // for a shell
	bin       string   // where the build puts programs
	fixedPort int      // 0: the program reads $PORT
	noPort    bool
	leaveOut  []string // what the build makes anew

	dockerfile string
	exposed    int  // by the Dockerfile
	onlyFiles  bool // the ingress serves the package, and nothing runs
	wsgi       bool
	health     string    // a path that the program seems to answer
	imageCheck bool      // the Dockerfile has a HEALTHCHECK
	migrate    string    // for a shell; runs before each new version
	workers    []process // further lines of the Procfile
	settings   string    // Django's module
}

// Detect examines the project in files, whose directory has that name.
func Detect(files fs.FS, dirName string, opts Options) Guess {
	p := project{files: files, name: Name(dirName), opts: opts}
	p.processes = parseProcfile(p.read("Procfile"))
	g := p.guess()
	g.Service, g.opts, g.health = p.name, opts, cmp.Or(opts.Health, g.health)
	if g.Kind != Dockerfile && p.dockerfile() != nil {
		g.note("The Dockerfile is not used. To run its image, delete " + ModelFile + " and repeat this command with --dockerfile.")
	}
	for _, file := range p.find("*compose*.yaml", "*compose*.yml") {
		g.note("The model does not use " + file + ". To run that Compose file instead, deploy the file by its name.")
	}
	if p.has(".env") && g.PackageDir() != "" {
		g.note(".env stays on this computer. Put its settings into env in the model, and its passwords into secrets: see isonomia secret --help")
	}
	if g.lacksCheck() {
		g.note("No HTTP path for a health check was found, so the service is treated as healthy when its port is open. Add a path in the model's health block.")
	}
	if opts.Host != "" {
		g.note("Point the DNS records of " + opts.Host + " at the nodes, and open ports 80 and 443 on the nodes.")
	}
	if opts.Database {
		g.Packages = append(g.Packages, ospackage.PostgreSQL)
		g.note("The program gets the URL of its database in $DATABASE_URL.")
	}
	if opts.Database && g.migrate == "" {
		g.note("No database migration was found. To add one, see docs/models/MIGRATIONS.md.")
	}
	return *g
}

func (p project) guess() *Guess {
	if g := p.dockerfile(); g != nil && p.opts.Dockerfile {
		return g
	}
	// Projects in other languages often have a package.json for their assets, and many have an index.html.
	for _, detect := range []func() *Guess{p.golang, p.rust, p.python, p.node, p.procfile, p.dockerfile, p.static, p.executable} {
		g := detect()
		if g == nil {
			continue
		}
		if g.useProcfile(p.processes); g.command != "" || g.Kind == Dockerfile {
			return g
		}
	}
	return &Guess{Kind: Example, Found: "no program to start, so the model is an example that answers HTTP requests with a greeting"}
}

// Check returns an error if the options do not suit the project.
func (g Guess) Check() error {
	switch {
	case g.opts.Dockerfile && g.Kind != Dockerfile:
		return errors.New("the project has no Dockerfile")
	case g.noPort && g.opts.Host+g.opts.Health != "":
		return errors.New("the Procfile has no web process, so nothing answers requests")
	case g.Kind == Example && (g.opts.Database || g.opts.Health != ""):
		return errors.New("this directory has no program that could use a database or have a health check")
	case g.Kind == Static && g.opts.Database:
		return errors.New("a static site cannot use a database")
	case g.opts == Options{}:
		return nil
	}
	if _, diags := config.Parse(state.Source{Files: map[string][]byte{ModelFile: g.Model()}}, config.Known{Modules: config.Types()}); diags.HasErrors() {
		return errors.New(diags[0].Summary)
	}
	return nil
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
	opts      Options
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

// healthRoute matches the usual names of a route for health checks.
const healthRoute = `(?:api/)?(?:healthz?|healthcheck|livez|up|ping)/?`

// healthPath returns a path for which a program's main source has a route, or "". A blind guess would fail the first deploy of an API.
func healthPath(source string) string {
	const route = `(?m)^[ \t]*(?:@\w+|app|fastify|http|mux|[re])?\.(?i:get|route|handle|handlefunc)\(\s*["'](?:GET )?`
	if path := capture(route+`(/`+healthRoute+`)["']`, source); path != "" {
		return path
	}
	if capture(`(?i)(auth|login|jwt|methods=\[["']POST["']\])`, source) != "" { // the front page may refuse a stranger's GET
		return ""
	}
	return cmp.Or(capture(route+`(/)["']`, source), capture(`(?m)^app\.use\(['"](/)['"], indexRouter`, source))
}
