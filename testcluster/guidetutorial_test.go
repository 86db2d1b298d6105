package testcluster

import (
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// TestTutorial follows the page from a laptop, and uses Django's admin as a visitor.
//
//soak:guides
func TestTutorial(t *testing.T) {
	soak.Only(t)
	followTutorial(newGuideLab(t, "shop.example.org", 3).read("docs/models/TUTORIAL.md"))
}

func followTutorial(r *guideReader) {
	const admin, oldHeading = "https://shop.example.org/admin/", "Django administration"
	const groups = admin + "auth/group/"
	r.replacePyPI()
	r.pointDNSAt(r.names...)
	r.follow("machines")
	r.replaceLetsEncrypt()
	r.follow("deploy")
	r.awaitPage(r.names, admin, oldHeading)
	r.awaitPage(r.names, "https://shop.example.org/static/admin/css/base.css", "body")
	r.follow("backup") // a drill exits with 0 only if it has passed

	r.follow("user")
	r.submit("m1", admin+"login/?next=/admin/", "username=kim&password="+guidePassword, "Log out")
	var rows []string
	addGroups := func(machines []string) {
		for _, name := range machines {
			row := fmt.Sprintf("group-%d-by-%s", len(rows), name)
			r.submit(name, groups+"add/", "name="+row, "added successfully")
			rows = append(rows, row)
		}
	}
	primary := r.awaitReplica(api.DefaultSystem)
	addGroups(r.names)
	left := r.pullPlug(primary)
	r.awaitPage(left, groups, rows...)
	r.follow("plug")
	r.awaitReplica(api.DefaultSystem)

	r.follow("update")
	r.awaitPage(left, admin, "My shop")
	addGroups(left)
	r.follow("rollback")
	r.awaitPage(left, groups, append(rows, oldHeading)...)
	screen := r.screen.String()
	for _, misleading := range []string{"superseded", "Interrupted: migrate", "not in the model"} {
		if strings.Contains(screen, misleading) {
			r.t.Errorf("the reader was told %q", misleading)
		}
	}
	r.finish()
}

// replacePyPI gives the machines' pip a server with Debian's packages.
func (l *guideLab) replacePyPI() {
	const python = "/usr/lib/python3/dist-packages/"
	needs(l.t, "/usr/lib/python3*/ensurepip", python+"django", python+"gunicorn", python+"whitenoise", python+"psycopg2")
	dir := l.t.TempDir()
	runHere(l.t, "sh", "-ec", `cd "$0"; /usr/bin/python3 "$OLDPWD/testdata/projects/wheels.py" django gunicorn whitenoise psycopg2_binary`, dir)
	address := l.serve(http.FileServer(http.Dir(dir)))
	for _, name := range l.names {
		l.on(name, fmt.Sprintf(`printf '[global]\nno-index = yes\nfind-links = http://%s/wheels/\ntrusted-host = %[1]s\n' >/etc/pip.conf`, address))
	}
}

// submit fills in a form of Django. It sends no length, so Django sees the fields only if the ingress collects them.
func (l *guideLab) submit(machine, url, fields, want string) {
	l.t.Helper()
	page, err := l.visit(machine, url, nil, "csrfmiddlewaretoken")
	l.check(err)
	token := regexp.MustCompile(`csrfmiddlewaretoken" value="(\w+)`).FindStringSubmatch(page)[1]
	_, err = l.visit(machine, url, io.MultiReader(strings.NewReader(fields+"&csrfmiddlewaretoken="+token)), want)
	l.check(err)
}
