package previews

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// container returns a service whose mounts are written as VOLUME or VOLUME:ro.
func container(name, more string, mounts ...string) string {
	for _, m := range mounts {
		from, mode, _ := strings.Cut(m, ":")
		more += fmt.Sprintf("\nvolume %q {\n path = \"/%[1]s\"\n from = %[1]q\n read_only = %t\n}", from, mode == "ro")
	}
	return fmt.Sprintf("service %q {\n type = \"image\"\n image = \"app:1\"\n isolation = \"container\"\n%s\n}\n", name, more)
}

// planShop plans a copy of a shop whose web service has further attributes. The volumes in chosen have those values of in_previews.
func planShop(t *testing.T, web string, chosen map[string]string) Plan {
	t.Helper()
	text := container("web", web+"\ndepends_on = [\"pg\", \"redis\"]", "uploads", "reports:ro") + container("writer", "", "reports") +
		container("pg", "", "pgdata", "wal") + container("my", "", "mydata") + container("redis", "", "queue")
	for _, name := range []string{"uploads", "reports", "pgdata", "mydata", "queue", "wal"} {
		choice := ""
		if chosen[name] != "" {
			choice = fmt.Sprintf("in_previews = %q", chosen[name])
		}
		text += fmt.Sprintf("service %q {\n type = \"volume\"\n%s\n}\n", name, choice)
	}
	c := modeltest.NewCluster(t, 1)
	c.Image = strings.Repeat("a", 64)
	c.Announce(state.AttrRuntime, "runc", "n1")
	c.Deploy(text)
	c.Settle()
	in, _ := c.S.Intent("default", 1)
	in.Source.Format.Language = state.LanguageCompose
	c.S.Intents = c.S.Intents.Set(state.SystemKey("default", 1), in)
	servers := map[string][]Database{"pgdata": {{"pg", state.EnginePostgreSQL, ""}}, "mydata": {{"my", state.EngineMySQL, ""}}, "queue": {{"redis", state.EngineRedis, ""}}}
	if chosen[unrecognised] != "" {
		servers[chosen[unrecognised]] = []Database{{FilesOf: "MongoDB"}}
	}
	databases := map[string][]Database{}
	for _, r := range Stores(c.S, "default") {
		databases[r.Key] = servers[r.Service]
	}
	p, err := PlanCopy(c.S, "default", modeltest.Parse(t, text), databases)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

const (
	anonymiser = `anonymise = ["scrub"]`
	// unrecognised is the key, among the choices for planShop, of a volume with the files of a database.
	unrecognised = "unrecognised"
)

func TestWhatACopyGets(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		web    string
		chosen map[string]string
		want   string
	}{
		{"", nil, "mydata: dump, pgdata: files with own logins, queue: empty, reports: files, uploads: files, wal: files"},
		{"", map[string]string{"pgdata": "empty", "queue": "unchanged"}, "mydata: dump, pgdata: empty, queue: files, reports: files, uploads: files, wal: files"},
		{"", map[string]string{unrecognised: "reports"}, "mydata: dump, pgdata: files with own logins, queue: empty, reports: refused, uploads: files, wal: files"},
		{"", map[string]string{unrecognised: "reports", "reports": "unchanged"}, "mydata: dump, pgdata: files with own logins, queue: empty, reports: files, uploads: files, wal: files"},
		{anonymiser, nil, "mydata: empty, pgdata: dump, queue: empty, reports: empty, uploads: SQLite databases, wal: files of the new database"},
		{anonymiser, map[string]string{"mydata": "unchanged", "pgdata": "empty", "reports": "unchanged", "uploads": "anonymised"},
			"mydata: dump, pgdata: empty, queue: empty, reports: files, uploads: anonymised files, wal: empty"},
		{anonymiser, map[string]string{"queue": "anonymised", "reports": "anonymised", "uploads": "anonymised", unrecognised: "uploads", "wal": "empty"},
			"mydata: empty, pgdata: dump, queue: refused, reports: refused, uploads: refused, wal: empty"},
	} {
		var got []string
		for _, part := range planShop(t, c.web, c.chosen).Parts {
			if part.Refusal != "" {
				part.Method = "refused"
			}
			if isPartial := part.Method == LeftEmpty || part.Method == AsSQLite; isPartial && !strings.Contains(part.Why, "in_previews") {
				t.Errorf("%s lacks the line to add: %q", part.Name, part.Why)
			}
			got = append(got, fmt.Sprint(part.Name, ": ", part.Method))
		}
		if slices.Sort(got); strings.Join(got, ", ") != c.want {
			t.Errorf("%s %v:\ngot  %s\nwant %s", c.web, c.chosen, strings.Join(got, ", "), c.want)
		}
	}
}

// A caller who asks for the files alone must not keep the anonymiser from the rows that say which files to delete.
func TestAnonymiserGetsItsDataWhateverIsWanted(t *testing.T) {
	t.Parallel()
	p := planShop(t, anonymiser, nil)
	wanted := slices.DeleteFunc(slices.Clone(p.Parts), func(part Part) bool { return part.Name != "uploads" })
	var needed, started []string
	for _, part := range p.Needed(wanted) {
		needed = append(needed, part.Name)
	}
	for _, r := range p.Sandboxed(wanted) {
		for _, before := range p.Prerequisites(r) {
			if !slices.Contains(started, before) {
				t.Errorf("%s comes before %s", r.Service, before)
			}
		}
		started = append(started, r.Service)
	}
	if slices.Sort(needed); !slices.Equal(needed, []string{"pgdata", "reports", "uploads", "wal"}) || slices.Contains(started, "writer") || slices.Contains(started, "my") {
		t.Errorf("it needs %v, and starts %v", needed, started)
	}
}

// A caller who asks for the volume with the WAL alone must not get it past the server that knows what is in it.
func TestServerIsAskedAboutEachOfItsVolumes(t *testing.T) {
	t.Parallel()
	p := planShop(t, anonymiser, map[string]string{"pgdata": "empty", "wal": "unchanged"})
	wanted := slices.DeleteFunc(slices.Clone(p.Parts), func(part Part) bool { return part.Name != "wal" })
	if servers := p.Servers(wanted); len(servers) != 1 || servers[0].Service != "pg" || !wanted[0].IsFromSandbox() {
		t.Errorf("%v are asked about %+v", servers, wanted[0].Method)
	}
}

func TestOnlyNewSystemsAndCopiesExpire(t *testing.T) {
	t.Parallel()
	c, now, day := modeltest.NewCluster(t, 1), modeltest.Epoch, 24*time.Hour
	c.Deploy(modeltest.Service("web", ""))
	change := func(system string, terms Terms) error {
		command, err := Change(c.S, system, terms, now)
		if err == nil {
			c.Must(command)
		}
		return err
	}
	for system, terms := range map[string]Terms{"default": {TTL: &day}, "pr-1": {CopyOf: "pr-1"}} {
		if change(system, terms) == nil {
			t.Errorf("%s has got %+v", system, terms)
		}
	}
	if err := errors.Join(change("pr-1", Terms{CopyOf: "default", TTL: &day}), change("pr-2", Terms{TTL: new(2 * day)}), change("pr-3", Terms{TTL: &day})); err != nil {
		t.Fatal(err)
	}
	c.DeploySystem("pr-1", modeltest.Service("web", ""))
	if change("default", Terms{CopyOf: "pr-1"}) == nil || change("pr-1", Terms{CopyOf: "pr-2"}) == nil || change("pr-3", Terms{TTL: new(time.Duration(0))}) != nil {
		t.Error("a system with services has become a copy, or an expiry cannot be ended")
	}
	var watch Watch
	watch.Due(c.S, now, 0)
	if due, _ := watch.Due(c.S, now.Add(day), day); !slices.Equal(due, []string{"pr-1"}) {
		t.Errorf("%v are due", due)
	}

	late := End(c.S, "pr-1")
	if now = now.Add(time.Hour); change("pr-1", Terms{TTL: &day}) != nil || c.Apply(late)[0].Code != state.ErrStale {
		t.Error("a system was ended although it had been renewed")
	}
	c.Must(End(c.S, "pr-1"))
	if err := change("pr-1", Terms{}); !errors.Is(err, ErrEnding) {
		t.Errorf("a system that is being removed can be deployed: %v", err)
	}
	for _, system := range []string{"pr-1", "pr-2", "default"} {
		if c.Apply(state.ErasePreview{System: system})[0].Code == state.OK {
			t.Errorf("%s was erased although it has services, or has not expired", system)
		}
	}
}
