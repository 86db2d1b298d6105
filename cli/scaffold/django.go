package scaffold

import (
	_ "embed"
	"path"
	"strings"
)

const djangoSettingsModule = "isonomia_settings"

// SettingsFile is the Django settings module that is generated next to a Django project's model.
const SettingsFile = djangoSettingsModule + ".py"

//go:embed django_settings.py
var djangoSettings string

// Settings returns the text of SettingsFile, or nil if the project needs none. Django's default settings ignore the environment, so without this file
// Django would reject every request and ignore the database.
func (g Guess) Settings() []byte {
	if g.settings == "" {
		return nil
	}
	return []byte(strings.Replace(djangoSettings, "PROJECT_SETTINGS", g.settings, 1))
}

// configureDjango adds Django's settings to the detected project g. It returns extra packages for pip, and the final commands of the build.
func (p project) configureDjango(g *Guess, wsgi string) (install, finish []string) {
	g.Found = "a Django project (" + wsgi + ")"
	g.settings = firstSubmatch(`setdefault\(\s*["']DJANGO_SETTINGS_MODULE["'],\s*["']([\w.]+)["']`, p.readFileOrEmpty(wsgi))
	if g.settings == "" {
		g.addNote(wsgi + " names no default settings module. Your Django settings must list the application's hosts in ALLOWED_HOSTS.")
		return nil, nil
	}
	g.health, g.leaveOut = djangoHealthPath(p.readFileOrEmpty(path.Join(path.Dir(wsgi), "urls.py"))), append(g.leaveOut, "/db.sqlite3")
	g.addNote(SettingsFile + " extends your Django settings. It turns DEBUG off, so there is no welcome page. It takes the hosts and the database from the model, and sets up static files.")
	file := strings.ReplaceAll(g.settings, ".", "/")
	var settings string
	for _, name := range p.globRegularFiles(file+".py", file+"/*.py", path.Dir(file)+"/base.py") {
		settings += p.readFileOrEmpty(name)
	}
	if strings.Contains(settings, "django-insecure-") {
		g.addNote("SECRET_KEY is still the key for development. Add SECRET_KEY = secret.django-key to env in the model, and set that secret: see isonomia secret --help")
	}
	if !p.opts.Database && strings.Contains(settings, "backends.sqlite3") {
		g.addNote("Django cannot keep SQLite in the read-only package. Delete " + ModelFile + ", and repeat this command with --database postgresql.")
	}
	if strings.Contains(settings, "MEDIA_ROOT") {
		g.addNote("Django cannot keep uploads in the read-only package. Put MEDIA_ROOT into a volume: see docs/models/IMAGES.md.")
	}
	if strings.Contains(settings, "ManifestStaticFilesStorage") {
		finish = []string{"$out/.venv/bin/python3 $out/manage.py collectstatic --noinput --settings " + djangoSettingsModule}
	}
	install = []string{"whitenoise"}
	if p.opts.Database && !strings.Contains(p.readFileOrEmpty("requirements.txt")+p.readFileOrEmpty("pyproject.toml"), "psycopg") {
		install = append(install, "psycopg2-binary")
	}
	return install, finish
}

// djangoHealthPath returns a path from the project's root urls.py that suits a health check, or "".
func djangoHealthPath(urls string) string {
	const entry = `(?m)^ {4}path\(["']` // match only top-level path() entries of urls.py, since nested ones may be inside an include()
	own, front, admin := firstSubmatch(entry+`(`+healthRoutePattern+`)["']`, urls), firstSubmatch(entry+`["'],\s*(\w+)`, urls), firstSubmatch(entry+`([\w/-]+/)["'],\s*admin\.site\.urls`, urls)
	switch {
	case own != "":
		return "/" + own
	case front != "" && front != "include":
		return "/"
	case admin != "":
		return "/" + admin + "login/"
	}
	return ""
}
