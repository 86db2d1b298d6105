package scaffold

import (
	"cmp"
	"fmt"
	"io"
	"io/fs"
	"path"
	"runtime"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/internal/text/shellword"
	"github.com/isonomia-mesh/isonomia/model/ospackage"
)

type procfileEntry struct{ name, command string }

// parseProcfile returns a Procfile's entries with the main service first, or nil if it has no long-running process.
func parseProcfile(text string) (all []procfileEntry) {
	for line := range strings.Lines(text) {
		name, command, _ := strings.Cut(line, ":")
		if name, command = strings.TrimSpace(name), strings.TrimSpace(command); command != "" && shellword.IsPlain(name) {
			all = append(all, procfileEntry{name, command})
		}
	}
	rank := map[string]int{"web": -1, "release": 1}
	slices.SortStableFunc(all, func(a, b procfileEntry) int { return rank[a.name] - rank[b.name] })
	if len(all) == 0 || all[0].name == "release" {
		return nil
	}
	return all
}

func (p project) detectProcfile() *Guess {
	return &Guess{Kind: Procfile, Found: "a program", Notes: []string{"Nothing is built or installed, so the nodes must already have the programs that the Procfile's command uses."}}
}

const maxProcfileWorkers = 20

func (g *Guess) applyProcfileEntries(all []procfileEntry) {
	if len(all) == 0 {
		return
	}
	g.command, g.fixedPort, g.noPort = all[0].command, 0, all[0].name != "web"
	g.Found += ", started by the Procfile's line " + all[0].name
	if g.Kind == Rust {
		g.command = strings.ReplaceAll(g.command, "target/release/", "bin/")
	}
	for _, other := range all[1:] {
		if g.Kind == Rust {
			other.command = strings.ReplaceAll(other.command, "target/release/", "bin/")
		}
		switch {
		case other.name == "release":
			g.migrate = other.command
		case slices.Contains([]string{"console", "shell", "rake", "test"}, other.name) || len(g.workers) == maxProcfileWorkers: // processes with these names are usually started by hand
			g.addNote("The Procfile's line " + other.name + " is left out. Add a service or a job for it.")
		default:
			g.workers = append(g.workers, other)
		}
	}
}

// ExposedPort reports whether a project has a Dockerfile, and returns the first port that its last stage exposes, or 0.
func ExposedPort(files fs.FS) (port int, found bool) {
	g := project{files: files}.detectDockerfile()
	if g == nil {
		return 0, false
	}
	return g.exposed, true
}

func (p project) detectDockerfile() *Guess {
	files := p.globRegularFiles("Dockerfile", "dockerfile", "Containerfile")
	if len(files) == 0 {
		return nil
	}
	const usualPort = 8080
	lastStage := firstSubmatch(`(?ims).*^\s*FROM\s(.*)`, p.readFileOrEmpty(files[0]))
	exposed := parsePortNumber(firstSubmatch(`(?im)^\s*EXPOSE\s+(\d+)`, lastStage))
	g := &Guess{Kind: Dockerfile, Found: "a Dockerfile", fixedPort: cmp.Or(exposed, usualPort), exposed: exposed, dockerfile: files[0],
		imageCheck: firstSubmatch(`(?im)^\s*HEALTHCHECK\s+(--|CMD)`, lastStage) != ""}
	if exposed == 0 {
		g.addNote(fmt.Sprintf("The Dockerfile names no port, so %d is a guess.", usualPort))
	}
	g.addNote("This computer builds the image, with Docker, Podman or Buildah. Write .env, .git and " + ModelFile + " into .dockerignore.")
	return g
}

func (p project) detectStaticSite() *Guess {
	pages := p.globRegularFiles("dist/index.html", "_site/index.html", "build/index.html", "index.html", "public/index.html")
	if len(pages) == 0 {
		return nil
	}
	g := &Guess{dir: path.Dir(pages[0]), leaveOut: []string{".*", "!.well-known"}}
	return p.asStaticSite(g, "a static site ("+pages[0]+")")
}

func (p project) asStaticSite(g *Guess, found string) *Guess {
	g.Kind, g.Found, g.requires, g.bin, g.command = Static, found, "python3", "", "python3 -m http.server --bind $HOST $PORT"
	if g.onlyFiles = p.opts.Host != "" && p.opts.Health == ""; g.onlyFiles {
		return g
	}
	g.health, g.Packages = "/", append(g.Packages, ospackage.Of("python3"))
	g.addNote("Python's simple server publishes every file of the package. If you give --host and no --health, Isonomia serves the files itself.")
	return g
}

func (p project) detectExecutable() *Guess {
	programs := slices.DeleteFunc(p.globRegularFiles("*", "bin/*"), func(name string) bool { return !p.isLinuxExecutable(name) })
	if len(programs) != 1 {
		return nil
	}
	return &Guess{Kind: Executable, Found: "an executable (" + programs[0] + ")", command: shellword.Quote(withDotSlash(programs[0]))}
}

func (p project) isLinuxExecutable(name string) bool {
	f, err := p.files.Open(name)
	if err != nil {
		return false
	}
	defer f.Close()
	const elf = "\x7fELF"
	head, _ := io.ReadAll(io.LimitReader(f, int64(len(elf))))
	info, err := f.Stat()
	mayRun := err == nil && info.Mode()&0o111 != 0 || runtime.GOOS == "windows" // Windows has no execute bits
	return mayRun && (string(head) == elf || strings.HasPrefix(string(head), "#!"))
}

func withDotSlash(name string) string { return strings.TrimSuffix("./"+name, "/.") }
