// Package scaffold generates a first model by examining a project's files. It reads only the fs.FS that it is given, and runs nothing.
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

// Kind is a project's language, or the way in which it is run.
type Kind string

// The kinds of projects that Detect recognizes. Example is the fallback for a directory with no program.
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
	Compose    Kind = "compose" // a Compose project needs no model
)

// ModelFile is the name of the generated model file in the project's directory.
const ModelFile = "services.hcl"

// Options are the user's choices for the generated model, from the flags of "isonomia init".
type Options struct {
	Host       string // the host name under which to publish the service
	Health     string // an HTTP path for the health check, which overrides the detected one
	Database   bool   // add a PostgreSQL database
	Replicas   int    // the number of database replicas
	Dockerfile bool   // use the Dockerfile, even if the project could run another way
}

// Guess describes what kind of project was detected, and how to build and run it.
type Guess struct {
	Kind     Kind     `json:"kind"`
	Service  string   `json:"service"`
	Found    string   `json:"found"`              // a description of the detected project, for messages
	Notes    []string `json:"notes,omitempty"`    // things that the user should check
	Packages []string `json:"packages,omitempty"` // the Debian packages that the nodes need

	opts      Options
	dir       string   // the package's directory; empty means the project's root
	requires  string   // a program that must be installed on the node
	build     []string // the build's shell commands
	network   bool     // the build needs network access
	command   string   // the shell command that starts the program
	bin       string   // the directory in which the build puts programs
	fixedPort int      // the port in the source code; 0 if the program reads $PORT
	noPort    bool
	leaveOut  []string // ignore patterns for files that the build regenerates

	dockerfile string
	exposed    int  // the port in the Dockerfile's EXPOSE
	onlyFiles  bool // the ingress serves the package's files, and no process runs
	wsgi       bool
	health     string          // an HTTP path that the program seems to serve
	imageCheck bool            // the Dockerfile has a HEALTHCHECK
	migrate    string          // the shell command that migrates the database before each new version
	workers    []procfileEntry // the Procfile's other long-running processes
	settings   string          // the Django settings module
}

// Detect examines the project in files, and guesses how to run it. The service is named after dirName.
func Detect(files fs.FS, dirName string, opts Options) Guess {
	p := project{files: files, name: Name(dirName), opts: opts}
	p.processes = parseProcfile(p.readFileOrEmpty("Procfile"))
	g := p.detectHowToRun()
	g.Service, g.opts, g.health = p.name, opts, cmp.Or(opts.Health, g.health)
	if g.Kind != Dockerfile && p.detectDockerfile() != nil {
		g.addNote("The Dockerfile is not used. To run its image, delete " + ModelFile + " and repeat this command with --dockerfile.")
	}
	for _, file := range p.globRegularFiles("*compose*.yaml", "*compose*.yml") {
		g.addNote("The model does not use " + file + ". To run that Compose file instead, deploy the file by its name.")
	}
	if p.hasPath(".env") && g.PackageDir() != "" {
		g.addNote(".env stays on this computer. Put its settings into env in the model, and its passwords into secrets: see isonomia secret --help")
	}
	if g.lacksHealthCheck() {
		g.addNote("No HTTP path for a health check was found, so the service is treated as healthy when its port is open. Add a path in the model's health block.")
	}
	if opts.Host != "" {
		g.addNote("Point the DNS records of " + opts.Host + " at the nodes, and open ports 80 and 443 on the nodes.")
	}
	if opts.Database {
		g.Packages = append(g.Packages, ospackage.PostgreSQL)
		g.addNote("The program gets the URL of its database in $DATABASE_URL.")
	}
	if opts.Database && g.migrate == "" {
		g.addNote("No database migration was found. To add one, see docs/models/MIGRATIONS.md.")
	}
	return *g
}

func (p project) detectHowToRun() *Guess {
	if g := p.detectDockerfile(); g != nil && p.opts.Dockerfile {
		return g
	}
	// The order matters: projects in other languages often have a package.json for their assets, and many have an index.html.
	for _, detect := range []func() *Guess{p.detectGo, p.detectRust, p.detectPython, p.detectNodeJS, p.detectProcfile, p.detectDockerfile, p.detectStaticSite, p.detectExecutable} {
		g := detect()
		if g == nil {
			continue
		}
		if g.applyProcfileEntries(p.processes); g.command != "" || g.Kind == Dockerfile {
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

func (g *Guess) addNote(text string) { g.Notes = append(g.Notes, text) }

// Name converts any text to a valid service name.
func Name(text string) string {
	text = regexp.MustCompile(`\p{Mn}`).ReplaceAllString(norm.NFKD.String(text), "") // strip accents, which Unicode decomposition has turned into separate marks
	name := strings.Trim(regexp.MustCompile(`[^a-z0-9]+`).ReplaceAllString(strings.ToLower(text), "-"), "-")
	return cmp.Or(strings.TrimRight(name[:min(len(name), state.MaxNameLength)], "-"), "app")
}

const (
	maxFileBytes   = 1 << 20 // the size limit for a project file that is examined; a larger one is treated as empty
	maxGlobMatches = 200     // the most files examined for one glob pattern
)

type project struct {
	files     fs.FS
	name      string
	opts      Options
	processes []procfileEntry
}

func (p project) hasPath(name string) bool {
	_, err := fs.Stat(p.files, name)
	return err == nil
}

// isFile reports whether name is a regular file. That excludes named pipes, which would block when opened.
func (p project) isFile(name string) bool {
	info, err := fs.Stat(p.files, name)
	return err == nil && info.Mode().IsRegular()
}

// readFileOrEmpty returns the text of a file, or "" if there is none.
func (p project) readFileOrEmpty(name string) string {
	if !p.isFile(name) {
		return ""
	}
	f, err := p.files.Open(name)
	if err != nil {
		return ""
	}
	defer f.Close()
	text, _ := textfile.Read(f, maxFileBytes)
	return string(text)
}

// globRegularFiles returns the regular files that match the glob patterns, in the order of the patterns.
func (p project) globRegularFiles(patterns ...string) (names []string) {
	for _, pattern := range patterns {
		matches, _ := fs.Glob(p.files, pattern)
		for _, name := range matches[:min(len(matches), maxGlobMatches)] {
			if p.isFile(name) {
				names = append(names, name)
			}
		}
	}
	return names
}

// firstSubmatch returns the first group of pattern's first match. It compiles the pattern on each call, so that other commands start faster.
func firstSubmatch(pattern, text string) string {
	if m := regexp.MustCompile(pattern).FindStringSubmatch(text); m != nil {
		return m[1]
	}
	return ""
}

func parsePortNumber(text string) int {
	n, err := strconv.ParseUint(text, 10, 16)
	if err != nil {
		return 0
	}
	return int(n)
}

// detectFixedPort returns the port number that is hard-coded in a program's source, or 0 if the program seems to read $PORT.
func detectFixedPort(source string) int {
	if firstSubmatch(`(["'.${]PORT\b|\bPORT\b.*process\.env)`, source) != "" {
		return 0
	}
	return parsePortNumber(firstSubmatch(`(?i)(?:\blisten\(|\bport\s*:?=\s*|--port |"(?:0\.0\.0\.0)?:|\(\(["'](?:0\.0\.0\.0)?["'], *)(\d{4,5})\b`, source))
}

const healthRoutePattern = `(?:api/)?(?:healthz?|healthcheck|livez|up|ping)/?`

// detectHealthPath returns a health-check URL path that the program's main source file has a route for, or "". A blind guess could fail a deploy.
func detectHealthPath(source string) string {
	const route = `(?m)^[ \t]*(?:@\w+|app|fastify|http|mux|[re])?\.(?i:get|route|handle|handlefunc)\(\s*["'](?:GET )?`
	if path := firstSubmatch(route+`(/`+healthRoutePattern+`)["']`, source); path != "" {
		return path
	}
	if firstSubmatch(`(?i)(auth|login|jwt|methods=\[["']POST["']\])`, source) != "" { // the program seems to have a login, so its front page may reject an anonymous GET
		return ""
	}
	return cmp.Or(firstSubmatch(route+`(/)["']`, source), firstSubmatch(`(?m)^app\.use\(['"](/)['"], indexRouter`, source))
}
