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
		two    = web + "    volumes: ['aa:/a']\n  db: {image: db, volumes: ['bb:/b']}\n"
		both   = web + "    volumes: ['aa:/a', 'bb:/b']\n"
		server = web + "    volumes: [/a]\n  db: {image: postgres, volumes: ['bb:/var/lib/postgresql/data'], x-isonomia: {database: {replicas: 1}}}\n"
	)
	for name, c := range map[string]struct{ yaml, mirrored, says string }{
		"file":        {all + web + "    volumes: ['aa:/a', './data:/b', /c]\nvolumes: {aa: {}}", "dir-data mirror-disk volume-aa web", ""},
		"volume":      {two + "volumes: {aa: {x-isonomia: {mirror: yes}}, bb: {}}", "mirror-disk volume-aa web", ""},
		"service":     {both + "    " + all + "volumes: {aa: {}, bb: {}}", "mirror-disk volume-aa volume-bb web", ""},
		"exception":   {all + two + "volumes: {aa: {}, bb: {x-isonomia: {mirror: false}}}", "mirror-disk volume-aa web", ""},
		"unmanaged":   {all + two + "volumes: {aa: {}, bb: {x-isonomia: {backups: {managed: false}}}}", "mirror-disk volume-aa web", ""},
		"strict file": {"x-isonomia: {strict: true}\n" + two + "volumes: {aa: {x-isonomia: {mirror: true}}, bb: {}}", "mirror-disk(strict) volume-aa web", ""},
		"job":         {all + web + "    volumes: ['aa:/a', /b]\n    x-isonomia: {schedule: '0 3 * * *'}\nvolumes: {aa: {}}", "anonymous-web-b mirror-disk volume-aa web", ""},
		"server":      {"x-isonomia: {mirror: true, strict: true, backups: {take_over: 30s}}\n" + server + "volumes: {bb: {}}", "mirror-disk(strict) web", ""},
		"its volume":  {server + "volumes: {bb: {x-isonomia: {mirror: true}}}", "", "6: mirror has no effect on the volume bb"},
		"no volume":   {web + all, "", "4: mirror has no effect: the project has no volume"},
		"stateless":   {web + "    " + all, "", "4: mirror has no effect: web has no volume"},
		"node's path": {all + web + "    volumes: ['/srv:/a']", "", "5: /srv is a path of the node: its files are not mirrored, and web cannot fail over"},
		"only strict": {web + "    volumes: [/a]\nx-isonomia: {strict: true}", "", "5: strict makes writes wait for a mirror, but there is no mirror"},
		"room":        {"x-isonomia: {mirror: true, mirror_free: 20G}\n" + server + "volumes: {bb: {}}", "mirror-disk web", ""},
		"only room":   {web + "    volumes: [/a]\nx-isonomia: {mirror_free: 20G}", "", "5: mirror_free sets the free space on a mirror's disk, but there is no mirror"},
		"no unit":     {web + "    volumes: [/a]\nx-isonomia: {mirror: true, mirror_free: 20}", "", `5: mirror_free cannot be "20"`},
		"number":      {web + "    volumes: [/a]\nx-isonomia: {mirror: 2}", "", "5: mirror must be true or false"},
		"half":        {all + both + "volumes: {aa: {}, bb: {x-isonomia: {mirror: false}}}", "", `6: volume bb has mirror: false`},
	} {
		m := load(t, c.yaml, nil).Translate(nil)
		var says string
		for _, d := range m.Diagnostics {
			says += fmt.Sprintf("%d: %s\n", d.Subject.Line, d.Summary)
		}
		if got := mirroredIn(m); got != c.mirrored || !strings.Contains(says, c.says) || c.says == "" && says != "" {
			t.Errorf("%s: mirrored are %q, and it says %q", name, got, says)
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
