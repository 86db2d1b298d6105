package compose

import (
	"fmt"
	"strings"
	"testing"
)

func TestMirror(t *testing.T) {
	t.Parallel()
	const (
		all    = "x-isonomia: {mirror: true}\n"
		two    = web + "    volumes: ['a:/a']\n  db: {image: db, volumes: ['b:/b']}\n"
		both   = web + "    volumes: ['a:/a', 'b:/b']\n"
		server = web + "    volumes: [/a]\n  db: {image: postgres, volumes: ['b:/var/lib/postgresql/data'], x-isonomia: {database: {replicas: 1}}}\n"
	)
	for name, c := range map[string]struct{ yaml, mirrored, says string }{
		"file":        {all + web + "    volumes: ['a:/a', './data:/b', /c]\nvolumes: {a: {}}", "dir-data mirror-disk volume-a web", ""},
		"volume":      {two + "volumes: {a: {x-isonomia: {mirror: yes}}, b: {}}", "mirror-disk volume-a web", ""},
		"service":     {both + "    " + all + "volumes: {a: {}, b: {}}", "mirror-disk volume-a volume-b web", ""},
		"exception":   {all + two + "volumes: {a: {}, b: {x-isonomia: {mirror: false}}}", "mirror-disk volume-a web", ""},
		"unmanaged":   {all + two + "volumes: {a: {}, b: {x-isonomia: {backups: {managed: false}}}}", "mirror-disk volume-a web", ""},
		"strict file": {"x-isonomia: {strict: true}\n" + two + "volumes: {a: {x-isonomia: {mirror: true}}, b: {}}", "mirror-disk(strict) volume-a web", ""},
		"job":         {all + web + "    volumes: ['a:/a', /b]\n    x-isonomia: {schedule: '0 3 * * *'}\nvolumes: {a: {}}", "mirror-disk volume-a web", ""},
		"server":      {"x-isonomia: {mirror: true, strict: true, backups: {take_over: 30s}}\n" + server + "volumes: {b: {}}", "mirror-disk(strict) web", ""},
		"its volume":  {server + "volumes: {b: {x-isonomia: {mirror: true}}}", "", "6: mirror has no effect on the volume b"},
		"no volume":   {web + all, "", "4: mirror has no effect: the project has no volume"},
		"stateless":   {web + "    " + all, "", "4: mirror has no effect: web has no volume"},
		"node's path": {all + web + "    volumes: ['/srv:/a']", "", "5: /srv is a path of the node: its files are not mirrored, and web cannot fail over"},
		"only strict": {web + "    volumes: [/a]\nx-isonomia: {strict: true}", "", "5: strict has no mirror"},
		"number":      {web + "    volumes: [/a]\nx-isonomia: {mirror: 2}", "", "5: mirror must be true or false"},
		"half":        {all + both + "volumes: {a: {}, b: {x-isonomia: {mirror: false}}}", "", `6: "volume-b" has mirror: false`},
	} {
		for _, isEarlier := range []bool{false, true} {
			p := load(t, c.yaml, nil)
			p.FirstTranslation = isEarlier
			m := p.Translate(nil)
			var says string
			for _, d := range m.Diagnostics {
				says += fmt.Sprintf("%d: %s\n", d.Subject.Line, d.Summary)
			}
			if got := mirroredIn(m); got != c.mirrored || !strings.Contains(says, c.says) || c.says == "" && says != "" {
				t.Errorf("%s: mirrored are %q, and it says %q", name, got, says)
			}
		}
	}
}

func mirroredIn(m *Model) string {
	if m.Diagnostics.HasErrors() {
		return ""
	}
	var names []string
	for _, s := range m.Config.Services {
		if s.State != nil && s.State.Strict {
			names = append(names, s.Name+"(strict)")
		} else if s.Mirrored {
			names = append(names, s.Name)
		}
	}
	return strings.Join(names, " ")
}
