package plan_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestWhichDataAnUpdateEndangers(t *testing.T) {
	t.Parallel()
	const port = "port \"http\" {}\n"
	others := volumeService("tables") + volumeService("read") + imageService("db", mounting("tables", "")+mounting("read", "read_only = true")+port) +
		volumeService("large") + imageService("gallery", mounting("large", "")) +
		modeltest.Service("notes", "state {}\n"+port) + modeltest.Service("api", "depends_on = [\"notes\"]\nconnects_to = [\"db\"]\n"+port)
	for name, row := range map[string]struct {
		links, image          string
		isProject, noSnapshot bool
		dead                  bool
		want                  string // a snapshot that is required has a !
	}{
		"no links":                        {image: "two"},
		"a setting":                       {links: `depends_on = ["db"]`, image: "one", want: "tables"},
		"a new image":                     {links: `depends_on = ["db"]`, image: "two", want: "tables!"},
		"once without a snapshot":         {links: `depends_on = ["db"]`, image: "two", noSnapshot: true, want: "tables"},
		"behind a process":                {links: `depends_on = ["api"]`, image: "two", want: "notes! tables!"},
		"by connects_to":                  {links: `connects_to = ["api"]`, image: "two", want: "notes! tables!"},
		"a project need not say it":       {image: "two", isProject: true, want: "large! tables!"},
		"unless that data's node is down": {links: `depends_on = ["db"]`, image: "two", isProject: true, dead: true, want: "large tables!"},
	} {
		c := modeltest.NewCluster(t, 2)
		c.Announce(state.AttrImages, "yes", "n1", "n2")
		deploy := func(image, command string) {
			text := others + imageService("web", fmt.Sprintf("%s\nrun { command = [%q] }", row.links, command)) + modeltest.Pin(`gallery = ["n2"], db = ["n1"], web = ["n1"], notes = ["n1"], api = ["n1"]`)
			packages := map[string]string{"db": "db", "gallery": "gallery", "web": image}
			m, diags := plan.Compose{State: c.S, System: "default", Model: modeltest.Parse(t, text), Packages: packages}.Run()
			if diags.HasErrors() {
				t.Fatalf("%s: %v", name, diags)
			}
			for service, p := range m.Policies {
				p.SecondCopy = true
				m.Policies[service] = p
			}
			m.OfCompose = row.isProject
			c.Must(diff.Diff(c.S, "default", m).Commands(diff.Draft{ID: command, Kind: state.KindDeploy, Source: modeltest.Source(text), Packages: packages, NoSnapshot: row.noSnapshot})...)
		}
		deploy("one", "first")
		c.Settle()
		if row.dead {
			c.Down("n2")
		}
		deploy(row.image, "second")
		var got []string
		saved := c.S.UpdateUnderWay("default").Saved
		for _, component := range state.SortedKeys(saved) {
			_, service, _ := state.SplitCustodyKey(component)
			got = append(got, service+map[bool]string{true: "!"}[saved[component].Required])
		}
		if strings.Join(got, " ") != row.want {
			t.Errorf("%s: %q, want %q", name, got, row.want)
		}
	}
}

// A history of two deployments has dropped the update, and the failed attempts after it.
func TestRollbackWithStateOutlastsAShortHistory(t *testing.T) {
	t.Parallel()
	s := newShopSite(t, func(string) bool { return false })
	s.S.Cluster.Generations = 2
	file := shop{web: 1, db: 1, node: "n1"}
	s.up(file)
	s.up(file.edited("db", 2))
	for version := range 3 {
		s.upAndFail(file.edited("db", 2).edited("web", 3+version))
	}
	s.up(shop{})
	s.up(file.edited("db", 2))
	if target := s.Intent(s.S.RollbackIntent("default")); target.Number != 1 || len(s.checkedReturns(target)) != 2 {
		t.Errorf("a rollback leads to deployment %d, and restores %v", target.Number, s.checkedReturns(target))
	}
}

func TestUpThatOnlyStartsAServiceIsNoUpdate(t *testing.T) {
	t.Parallel()
	for name, row := range map[string]struct{ comment, unusedSecret string }{
		"after an edit of a comment":                {comment: "# new\n"},
		"after the deletion of a secret not in use": {unusedSecret: "left"},
	} {
		c := modeltest.NewCluster(t, 1)
		c.Announce(state.AttrImages, "yes", "n1")
		deploy := func(id, image, comment string, halts ...state.Halt) {
			text, packages := comment+imageService("web", ""), map[string]string{"web": image}
			m, diags := plan.Compose{State: c.S, System: "default", Model: modeltest.Parse(t, text), Packages: packages}.Run()
			if diags.HasErrors() {
				t.Fatal(diags)
			}
			m.OfCompose = true
			p, source := diff.Diff(c.S, "default", m), modeltest.Source(text)
			p.Halts, source.Format.Language = halts, state.LanguageCompose
			c.Must(p.Commands(diff.Draft{ID: id, Kind: state.KindDeploy, Source: source, Packages: packages})...)
			c.Settle()
		}
		deploy("first", "one", "")
		if row.unusedSecret != "" {
			c.Must(nextSecret(c.S, row.unusedSecret))
		}
		deploy("update", "two", "")
		c.S.Secrets = c.S.Secrets.Delete(state.SecretKey("default", row.unusedSecret))
		deploy("start", "two", row.comment, state.Halt{Instance: c.Instance("web").Key})
		if target := c.S.RollbackIntent("default"); target != 1 {
			t.Errorf("%s, a rollback leads to deployment %d, and not to the one before the update", name, target)
		}
	}
}
