package compose

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	baseFile = `services:
  web: {image: web, depends_on: [db], volumes: ['./uploads:/u', './state.db:/s.db:rw', './conf:/c:ro', 'cache:/cache', 'ext:/e', 'both:/b', '/srv:/h', /anon]}
  db: {image: db, volumes: ['db:/data']}
  pg: {image: postgres, volumes: ['./pg:/var/lib/postgresql/data'], x-isonomia: {database: {replicas: 1}}}
  debug: {image: debug, profiles: [debug], volumes: ['traces:/t']}
volumes: {cache: {}, both: {}, db: {}, traces: {}, ext: {external: true}}
`
	toolsFile = `services:
  tool: {image: tool, volumes: ['own:/o', 'both:/b', 'theirs:/t', /anon]}
volumes: {own: {}, both: {}, theirs: {external: true}}
`
)

// deployedInTurn deploys tools.yaml, and then compose.yaml with its profile beside it. So the stored files do not have the service tool.
func deployedInTurn(t *testing.T) (dir string, history []*Deployed) {
	dir = load(t, baseFile, files{"tools.yaml": toolsFile, "uploads/a": "x", "state.db": "x", "conf/a": "x"}).Dir
	labels := map[string]string{}
	for _, opts := range []Options{{Files: []string{dir + "/tools.yaml"}}, {Dir: dir, Profiles: []string{"debug"}}} {
		if len(history) > 0 {
			opts.Deployed = history[0]
		}
		p := Load(t.Context(), opts)
		p.Selection = Selection{KeepsOthers: true, KeepsOrphans: true}
		m := p.Translate(nil)
		d := outlined(deploy(t, m), new(int))
		maps.Copy(labels, m.Source.Labels)
		d.Labels = labels
		history = slices.Insert(history, 0, d)
	}
	return dir, history
}

func TestDown(t *testing.T) {
	t.Parallel()
	const (
		ofBase  = "db dir-pg dir-uploads file-state-db files-conf path-srv pg volume-cache volume-db volume-ext web"
		ofTools = " tool volume-both volume-own volume-theirs"
		ofDebug = " debug volume-traces"
	)
	dir, deployed := deployedInTurn(t)
	sorted := func(names string) []string {
		all := slices.DeleteFunc(strings.Fields(names), func(name string) bool { return name == "dir-pg" }) // the server pg stands for it
		return slices.Sorted(slices.Values(all))
	}
	runCommand := func(d *Deployed) { d.OneOffVolumes = []string{"volume-cache"} }
	for line, c := range map[string]struct {
		undeploy, delete, refusal string
		edit                      func(*Deployed)
	}{
		"":                                       {undeploy: ofBase},
		"--remove-orphans":                       {undeploy: ofBase + ofTools},
		"--profile":                              {undeploy: ofBase + ofDebug},
		"-v":                                     {undeploy: ofBase, delete: "db web volume-cache volume-db"},
		"-v --remove-orphans":                    {undeploy: ofBase + ofTools, delete: "db web volume-both volume-cache volume-db"},
		"-v --tools":                             {undeploy: "tool volume-own volume-theirs", delete: "tool volume-own"},
		"web":                                    {undeploy: "web path-srv"},
		"-v web":                                 {undeploy: "web path-srv volume-cache", delete: "web volume-cache"},
		"-v debug":                               {undeploy: ofDebug, delete: ofDebug},
		"-v pg":                                  {undeploy: "pg"},
		"-v ./pg":                                {undeploy: "pg", delete: "pg"},
		"-v dir-uploads":                         {undeploy: "web dir-uploads path-srv", delete: "dir-uploads"},
		"-v web volume-ext":                      {undeploy: "web path-srv volume-ext", delete: "web volume-ext"},
		"-v volume-both":                         {refusal: "other Compose files"},
		"-v --beside-a-command":                  {undeploy: strings.Replace(ofBase, " volume-cache", "", 1), delete: "db web volume-db", edit: runCommand},
		"-v cache --beside-a-command":            {refusal: "used by a one-off command", edit: runCommand},
		"-v --remove-orphans --beside-a-command": {undeploy: ofBase + ofTools, delete: "db web volume-both volume-cache volume-db", edit: runCommand},
		"-v /srv":                                {refusal: "never removes or deletes the host path /srv"},
		"-v cache":                               {undeploy: "web path-srv volume-cache", delete: "volume-cache"},
		"cache":                                  {refusal: "no service, volume or mount cache"}, // without -v, the history that may have such a service is not read
		"-v --no-files":                          {undeploy: ofBase + ofTools + ofDebug, delete: "db web tool volume-both volume-cache volume-db volume-own" + ofDebug},
		"-v --no-files --when-down":              {delete: "db web tool volume-both volume-cache volume-db volume-own" + ofDebug, edit: func(d *Deployed) { d.Down = true }},
		"-v --when-down":                         {delete: "db web volume-both volume-cache volume-db", edit: func(d *Deployed) { d.Down = true }},
		"-v --no-files --none-stored":            {refusal: "whether volume cache is external", edit: func(d *Deployed) { d.Project = nil }},
		"-v --none-stored":                       {undeploy: ofBase, delete: "db web volume-cache volume-db", edit: func(d *Deployed) { d.Project = nil }},
		"-v --edited-to-be-no-longer-outside":    {undeploy: ofBase, delete: "db web volume-cache volume-db"},
	} {
		words := strings.Fields(line)
		down := Down{History: slices.Clone(deployed), Volumes: slices.Contains(words, "-v"), RemoveOrphans: slices.Contains(words, "--remove-orphans")}
		down.Named = slices.DeleteFunc(slices.Clone(words), func(word string) bool { return word[0] == '-' })
		if down.History[0] = new(*deployed[0]); c.edit != nil {
			c.edit(down.History[0])
		}
		opts := Options{Dir: dir, Services: down.Named, Deployed: down.History[0]}
		switch {
		case slices.Contains(words, "--profile"):
			opts.Profiles = []string{"debug"}
		case slices.Contains(words, "--tools"):
			opts.Files = []string{dir + "/tools.yaml"}
		case strings.Contains(line, "--edited"):
			opts.Dir = load(t, strings.Replace(baseFile, "external: true", "", 1), nil).Dir
		}
		if !slices.Contains(words, "--no-files") {
			down.Files = Load(t.Context(), opts)
		}
		got, err := down.Plan(t.Context())
		if (err == nil) != (c.refusal == "") || err != nil && !strings.Contains(err.Error(), c.refusal) {
			t.Errorf("down %s: %v", line, err)
		}
		if !slices.Equal(sorted(strings.Join(got.Undeploy, " ")), sorted(c.undeploy)) || !slices.Equal(sorted(strings.Join(got.Delete, " ")), sorted(c.delete)) {
			t.Errorf("down %s removes %q, deletes %q and keeps %q", line, got.Undeploy, got.Delete, state.SortedKeys(got.Kept))
		}
		if line == "-v --beside-a-command" && got.Kept["volume-cache"] != KeptForCommand {
			t.Errorf("down %s gives the reasons %v", line, got.Kept)
		}
	}
}
