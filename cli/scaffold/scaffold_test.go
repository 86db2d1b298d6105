package scaffold

import (
	"strings"
	"testing"
	"testing/fstest"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// tree makes files from names and texts in turn.
func tree(pairs ...string) fstest.MapFS {
	files := fstest.MapFS{}
	for i := 0; i < len(pairs); i += 2 {
		files[pairs[i]] = &fstest.MapFile{Data: []byte(pairs[i+1]), Mode: 0o755}
	}
	return files
}

func diagnose(g Guess) config.Diagnostics {
	_, diags := config.Parse(state.Source{Files: map[string][]byte{ModelFile: g.Model()}}, config.Known{Modules: config.Types()})
	return diags
}

func TestDetect(t *testing.T) {
	t.Parallel()
	const program = "package main\nfunc main() {}\n"
	for _, c := range []struct {
		files fstest.MapFS
		kind  Kind
		want  string
	}{
		{tree(), Example, "Hello"},
		{tree("go.mod", "", "lib.go", "package lib"), Example, "Hello"},
		{tree("go.mod", "", "main.go", program+`":8081"`, "Dockerfile", ""), Go, "assign = 8081"},
		{tree("go.mod", "", "main.go", program+`Getenv("PORT") ":8081"`), Go, `assign = "shared"`},
		{tree("go.mod", "", "cmd/a/a.go", program, "cmd/server/s.go", program, "static/x", ""), Go, "./cmd/server && cp -a static $out"},
		{tree("Cargo.toml", "[package]\nauthors = [\"a\"]\n\nname = \"my_app\"\n", "src/main.rs", ""), Rust, `["bin/my_app"]`},
		{tree("Cargo.toml", "[package]\nname = 'a'\n[[bin]]\nname = 'b'\n"), Rust, `["bin/b"]`},
		{tree("web.py", "site = Flask(__name__)"), Python, `"web:site"`},
		{tree("blog/__init__.py", "\ndef create_app():\n a = Flask(1)"), Python, "LISTEN = hostport"},
		{tree("pyproject.toml", "[project]", "app/main.py", "api = FastAPI()"), Python, "pip install . uvicorn"},
		{tree("manage.py", "", "shop/wsgi.py", "", "package.json", "{}"), Python, `"shop.wsgi"`},
		{tree("requirements.txt", "", "Procfile", "release: x\r\nweb: serve ${PORT}\r\n"), Python, `.venv/bin:$PATH; exec serve $${PORT}"`},
		{tree("package.json", "\ufeff"+`{"main": "./a.js"}`, "a.js", "app.listen(4000)"), Node, "assign = 4000"},
		{tree("package.json", `{"scripts": {"start": "next start", "build": "b"}}`, "package-lock.json", ""), Node, "npm ci && npm run build"},
		{tree("package.json", `{"scripts": {"build": "vite build"}}`, "index.html", ""), Static, "dist/."},
		{tree("package.json", "{}", "index.html", "", "app.js", ""), Static, "http.server"},
		{tree("public/index.html", ""), Static, `"./public"`},
		{tree("Procfile", "# web: no\nworker: A=1 ./work"), Procfile, `"-c", "A=1 ./work"`},
		{tree("Dockerfile", "FROM a\nEXPOSE 1\nfrom b\nexpose 81/tcp\n", "index.html", ""), Dockerfile, "= 81 "},
		{tree("my server", "\x7fELF", "README", "text"), Executable, "exec './my server'"},
		{tree("a", "#!/bin/sh", "b", "#!/bin/sh"), Example, "Hello"},
	} {
		g := Detect(c.files, "My App", Options{})
		if diags := diagnose(g); g.Kind != c.kind || !strings.Contains(string(g.Model()), c.want) || len(diags) > 0 {
			t.Errorf("want %s with %s, got %s:\n%s%+v", c.kind, c.want, g.Kind, g.Model(), diags)
		}
	}
}

func TestHealthAndMigration(t *testing.T) {
	t.Parallel()
	const wsgi = `os.environ.setdefault("DJANGO_SETTINGS_MODULE", "a.settings")`
	const manage, flask = ".venv/bin/python3 manage.py migrate --noinput", "app = Flask(1)\n"
	for _, c := range []struct {
		files           fstest.MapFS
		health, migrate string
	}{
		{tree("app.py", flask+"@app.get('/')\n@app.route('/healthz')", "alembic.ini", ""), "/healthz", "alembic upgrade head"},
		{tree("app.py", flask+"@app.get('/')\n@login_required", "migrations/alembic.ini", ""), "", "flask --app app.py db upgrade"},
		{tree("app.py", flask+"# @app.get('/')\n@app.get('/items')"), "", ""},
		{tree("main.py", "app = FastAPI()"), "/openapi.json", ""},
		{tree("go.mod", "", "main.go", "\nfunc main() {\n\thttp.HandleFunc(\"GET /\", f)"), "/", ""},
		{tree("server.js", "app.get('/up', f)", "package.json", `{"scripts": {"migrate": "node m.js"}}`), "/up", "node m.js"},
		{tree("manage.py", "", "a/wsgi.py", wsgi, "a/urls.py", "    path('', include('b')),\n    path('staff/', admin.site.urls)"), "/staff/login/", manage},
		{tree("manage.py", "", "a/wsgi.py", wsgi, "a/urls.py", "    path('', views.home)", "Procfile", "web: a\nrelease: b"), "/", "b"},
		{tree("Containerfile", "FROM a"), "", ""},
	} {
		g := Detect(c.files, "postgres", Options{Host: "*.example.org", Database: true, Replicas: 2})
		if err := g.Check(); err != nil || g.health != c.health || g.migrate != c.migrate {
			t.Errorf("want %q and %q, got %v:\n%s", c.health, c.migrate, err, g.Model())
		}
	}
}

func TestIngressSuitsTheProject(t *testing.T) {
	t.Parallel()
	for want, files := range map[string]fstest.MapFS{
		`buffer_requests = "10MiB"`: tree("manage.py", "", "a/wsgi.py", `setdefault("DJANGO_SETTINGS_MODULE", "a.settings")`),
		`files    = "site"`:         tree("package.json", `{"scripts": {"build": "vite build"}}`, "index.html", ""),
		`buffer_uploads = true`:     tree("server.js", ""),
	} {
		g := Detect(files, "site", Options{Host: "example.org"})
		if diags := diagnose(g); len(diags) > 0 || !strings.Contains(string(g.Model()), want) {
			t.Errorf("want %s in:\n%s%+v", want, g.Model(), diags)
		}
	}
}

func TestName(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("a", 62)
	for text, want := range map[string]string{"_My App.v2 ": "my-app-v2", "Müller": "muller", "店": "app", "/": "app", long + " b": long} {
		if got := Name(text); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

func FuzzModelIsValid(f *testing.F) {
	f.Add("2048", "Procfile", `web: echo "%{x}" $${y} \`)
	f.Add("\xff", "package.json", `{"scripts": {"start": " "}}`)
	f.Add("db", "Procfile", "web: a\ndb: b\nDB: c\npostgres: d $PORT\nmigrate: e\nrelease: f")
	f.Add("-", "Dockerfile", "FROM a\nEXPOSE 99999")
	f.Fuzz(func(t *testing.T, dir, file, text string) {
		g := Detect(tree(strings.ReplaceAll(file, "/", "_"), text), dir, Options{Database: len(dir)%2 == 0})
		if diags := diagnose(g); diags.HasErrors() && !strings.ContainsRune(file+text, 0) { // no command can hold a zero
			t.Errorf("%s%+v", g.Model(), diags)
		}
	})
}
