package scaffold

import (
	"cmp"
	"encoding/json"
	"path"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/internal/text/shellword"
	"github.com/isonomia-mesh/isonomia/model/ospackage"
)

const copySourceCommand = "cp -a . $out"

func (p project) detectGo() *Guess {
	if !p.hasPath("go.mod") {
		return nil
	}
	sources := p.globRegularFiles("*.go", "cmd/"+p.name+"/*.go", "cmd/*serve*/*.go", "cmd/web/*.go", "cmd/api/*.go", "cmd/*/*.go", "*/main.go")
	i := slices.IndexFunc(sources, func(name string) bool {
		text := p.readFileOrEmpty(name)
		return strings.Contains(text, "\nfunc main()") && !strings.Contains(text, "//go:build ignore") && !strings.HasSuffix(name, "_test.go")
	})
	if i < 0 {
		return nil
	}
	build := "go build -o $out/bin/" + p.name + " " + shellword.Quote(withDotSlash(path.Dir(sources[i])))
	if len(p.processes) > 0 {
		build = "go build -o $out/bin/ ./..."
	}
	return &Guess{Kind: Go, Found: "a Go program (" + sources[i] + ")", build: p.buildCommandsWithAssets(build), bin: "bin", command: "bin/" + p.name,
		network: strings.Contains(p.readFileOrEmpty("go.mod"), "require") && !p.hasPath("vendor"), fixedPort: detectFixedPort(p.readFileOrEmpty(sources[i])),
		health: detectHealthPath(p.readFileOrEmpty(sources[i])), Packages: []string{ospackage.Of("go")}}
}

func (p project) detectRust() *Guess {
	manifest := p.readFileOrEmpty("Cargo.toml")
	const name = `.*\n(?:[^\[\n].*\n|\n)*?\s*name\s*=\s*["']([\w-]+)` // matches a name key in the same TOML table
	program := firstSubmatch(`(?m)^\[\[bin\]\]`+name, manifest)
	if program == "" && p.hasPath("src/main.rs") {
		program = firstSubmatch(`(?m)^\[package\]`+name, manifest)
	}
	if program == "" {
		return nil
	}
	build := "cargo install --no-track --path . --root $out"
	if p.hasPath("Cargo.lock") {
		build += " --locked"
	}
	return &Guess{Kind: Rust, Found: "a Rust program (Cargo.toml)", build: p.buildCommandsWithAssets(build), network: true, bin: "bin", command: "bin/" + program,
		fixedPort: detectFixedPort(p.readFileOrEmpty("src/main.rs")), leaveOut: []string{"/target/"},
		health: detectHealthPath(p.readFileOrEmpty("src/main.rs")), Packages: []string{ospackage.Of("cargo")},
		Notes: []string{"The node that builds the project needs cargo in /usr/bin or /usr/local/bin."}}
}

// buildCommandsWithAssets returns the build commands: compile, and a copy of the directories that programs usually read at run time, such as templates.
func (p project) buildCommandsWithAssets(compile string) []string {
	dirs := slices.DeleteFunc([]string{"assets", "migrations", "public", "static", "templates", "views"}, func(dir string) bool { return !p.hasPath(dir) })
	if len(dirs) == 0 {
		return []string{compile}
	}
	return []string{compile, "cp -a " + strings.Join(dirs, " ") + " $out"}
}

func (p project) detectPython() *Guess {
	var install []string
	if p.hasPath("requirements.txt") {
		install = []string{"-r", "requirements.txt"}
	} else if p.hasPath("setup.py") || firstSubmatch(`(?m)^\[(project|tool\.poetry)\]`, p.readFileOrEmpty("pyproject.toml")) != "" {
		install = []string{"."}
	}
	app := p.findPythonApp()
	if app.file == "" && install == nil {
		return nil
	}
	unpinned := install == nil && app.framework != ""
	if unpinned {
		install = []string{app.framework}
	}
	if app.server != "" && len(p.processes) == 0 {
		install = append(install, app.server)
	}
	g := &Guess{Kind: Python, Found: "a Python program (" + cmp.Or(app.file, "its requirements") + ")", requires: "python3", command: app.command,
		leaveOut: []string{"__pycache__/", "/.venv", "/venv/"}, health: detectHealthPath(p.readFileOrEmpty(app.file)), migrate: p.pythonMigrationCommand(app), Packages: []string{ospackage.Of("python3")}}
	if app.framework == "fastapi" && strings.Contains(p.readFileOrEmpty(app.file), "FastAPI()") { // use FastAPI's OpenAPI page as the health check, but only if FastAPI() has no arguments, which could move that page
		g.health = cmp.Or(g.health, "/openapi.json")
	}
	g.wsgi = app.server == "gunicorn"
	var finish []string
	if app.framework == "django" {
		var more []string
		more, finish = p.configureDjango(g, app.file)
		install = append(install, more...)
	}
	if unpinned {
		g.addNote("There is no requirements.txt, so each build installs the newest " + app.framework + ". To choose versions or add packages, edit the pip install command in the model.")
	}
	if app.server == "" {
		g.fixedPort = detectFixedPort(p.readFileOrEmpty(app.file))
	}
	if install != nil {
		g.build = append([]string{copySourceCommand, "python3 -m venv $out/.venv", "$out/.venv/bin/pip install " + strings.Join(install, " ")}, finish...)
		g.network, g.bin, g.Packages = true, ".venv/bin", []string{ospackage.Venv}
		if g.command != "" {
			g.command = g.bin + "/" + g.command
		}
		g.addNote("All nodes need the same version of Python.")
	}
	return g
}

func (p project) pythonMigrationCommand(app pythonApp) string {
	switch {
	case !p.opts.Database:
	case app.framework == "django":
		return ".venv/bin/python3 manage.py migrate --noinput"
	case p.hasPath("alembic.ini"):
		return "alembic upgrade head"
	case app.framework == "flask" && p.hasPath("migrations/alembic.ini"):
		return "flask --app " + shellword.Quote(app.file) + " db upgrade"
	}
	return ""
}

// pythonApp describes how to start a Python program. framework and server are pip package names.
type pythonApp struct{ file, framework, server, command string }

func (p project) findPythonApp() pythonApp {
	const gunicorn, uvicorn = "gunicorn --bind $LISTEN ", "uvicorn --host $HOST --port $PORT "
	module := strings.NewReplacer("/__init__.py", "", ".py", "", "/", ".").Replace
	if wsgi := p.globRegularFiles("*/wsgi.py"); len(wsgi) > 0 && p.hasPath("manage.py") {
		return pythonApp{wsgi[0], "django", "gunicorn", gunicorn + shellword.Quote(module(wsgi[0]))}
	}
	scripts := p.globRegularFiles("app.py", "main.py", "server.py")
	for _, file := range slices.Concat(scripts, p.globRegularFiles("*.py", "*/main.py", "*/app.py", "*/__init__.py")) {
		text := p.readFileOrEmpty(file)
		if app := firstSubmatch(`(?m)^(\w+)(?:: \w+)? *= *(?:fastapi\.)?FastAPI\(`, text); app != "" {
			return pythonApp{file, "fastapi", "uvicorn", uvicorn + shellword.Quote(module(file)+":"+app)}
		}
		app := firstSubmatch(`(?m)^(\w+)(?:: \w+)? *= *(?:flask\.)?Flask\(`, text)
		if app == "" && strings.Contains(text, "Flask(") && strings.Contains(text, "\ndef create_app(") {
			app = "create_app()"
		}
		if app != "" {
			return pythonApp{file, "flask", "gunicorn", gunicorn + shellword.Quote(module(file)+":"+app)}
		}
	}
	if len(scripts) == 0 {
		return pythonApp{}
	}
	return pythonApp{file: scripts[0], command: "python3 " + scripts[0]}
}

func (p project) detectNodeJS() *Guess {
	var manifest struct {
		Main                          string
		Scripts                       struct{ Start, Build, Migrate string }
		Dependencies, DevDependencies map[string]any
	}
	if json.Unmarshal([]byte(p.readFileOrEmpty("package.json")), &manifest) != nil && !p.hasPath("server.js") {
		return nil
	}
	g := &Guess{Kind: Node, Found: "a Node.js program", requires: "node", command: manifest.Scripts.Start, leaveOut: []string{"node_modules/"}}
	mains := p.globRegularFiles("server.js")
	if !p.hasPath("index.html") { // app.js and index.js count as servers only without an index.html, beside which they would be browser scripts
		mains = p.globRegularFiles("server.js", path.Clean(manifest.Main), "app.js", "index.js")
	}
	if g.command == "" && len(mains) > 0 {
		g.command = "node " + shellword.Quote(mains[0])
	}
	source := p.readFileOrEmpty(path.Clean(firstSubmatch(`\bnode (\S+)`, g.command)))
	g.fixedPort, g.Packages = detectFixedPort(g.command+"\n"+source), []string{ospackage.Of("node")}
	if strings.Contains(source, "require('../app')") { // Express's project generator puts the routes into app.js
		source = p.readFileOrEmpty("app.js")
	}
	if g.health = detectHealthPath(source); len(p.globRegularFiles("app/page.*", "src/app/page.*", "pages/index.*", "src/pages/index.*")) > 0 {
		g.health = cmp.Or(g.health, "/")
	}
	if p.opts.Database {
		if g.migrate = manifest.Scripts.Migrate; p.hasPath("prisma/migrations") { // prefer Prisma's own command, because a Prisma project's migrate script is often only for development
			g.migrate = "prisma migrate deploy"
		}
	}
	if len(manifest.Dependencies)+len(manifest.DevDependencies) == 0 && manifest.Scripts.Build == "" {
		return g
	}
	g.build, g.network, g.bin = []string{"npm install"}, true, "node_modules/.bin"
	g.Packages = append(g.Packages, ospackage.Of("npm"))
	if p.hasPath("package-lock.json") {
		g.build = []string{"npm ci"}
	} else if locks := p.globRegularFiles("pnpm-lock.yaml", "bun.lock*"); len(locks) > 0 {
		g.addNote("npm does not read " + locks[0] + ". If the nodes have your package manager, change the model's build command to use it.")
	}
	if manifest.Scripts.Build != "" {
		g.build = append(g.build, "npm run build")
	}
	if g.command == "" && len(p.processes) == 0 && manifest.Scripts.Build != "" && p.hasPath("index.html") {
		g.build = append(g.build, "cp -a dist/. $out")
		return p.asStaticSite(g, "a static site that npm builds into dist")
	}
	g.build = append(g.build, copySourceCommand)
	return g
}
