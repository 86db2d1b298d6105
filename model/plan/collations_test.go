package plan_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/types"
)

const oldLibraries = "15:glibc 2.36::ICU 72"

func using(use types.CollationUse) string {
	return types.FormatCollationUses(map[string]types.CollationUse{modeltest.Server: use})
}

func TestOnlyLibrariesInUseCount(t *testing.T) {
	t.Parallel()
	const newLibC, newICU, anyCollation = "15:glibc 2.41::ICU 72", "15:glibc 2.36::ICU 76", `settings = { postgresqlCollations = "any" }`
	libC, icu := types.CollationUse{LibC: "by_name in db"}, types.CollationUse{ICU: "by_title in db"}
	for _, x := range []struct {
		use               types.CollationUse
		other, model, why string
	}{
		{types.CollationUse{}, "15:glibc 2.41::ICU 76", "", ""},
		{libC, newICU, "", ""},
		{icu, newLibC, "", ""},
		{libC, newLibC, "", "glibc 2.41 instead of glibc 2.36, which would corrupt by_name in db"},
		{icu, newICU, "", "ICU 76 instead of ICU 72, which would corrupt by_title in db"},
		{icu, newICU, anyCollation, ""},
	} {
		c := newPGCluster(t, 3)
		c.Announce(types.AttrPostgreSQL, x.other, "n2", "n3")
		c.Run(pgOn("n1", "replicas = 1\n"+x.model))
		c.Announce(types.AttrPostgreSQL, oldLibraries+using(x.use), "n1")
		err := plan.CheckSwitchovers(config.ParseKnown, c.S, "default", "id-n1")
		if x.why != "" {
			c.says(fmt.Sprint(err), x.why, "postgresqlCollations")
		} else if c.has("n1: n2"); err != nil {
			t.Errorf("%+v: %v", x, err)
		}
	}
}

func TestFormerPrimaryAnnouncesCollationsUntilTheNextDoes(t *testing.T) {
	t.Parallel()
	c := newPGCluster(t, 3)
	c.Announce(types.AttrPostgreSQL, "15:glibc 2.41:", "n2", "n3")
	c.Run(pgOn("n1", "replicas = 1"))
	c.has("n1:")
	c.Announce(types.AttrPostgreSQL, "15:glibc 2.41:"+using(types.CollationUse{}), "n2")
	c.has("n1: n2")
	if uses := plan.CollationsToAnnounce(c.S, "id-n2", map[string]types.CollationUse{"default/gone/postgresql": {}}); len(uses) != 1 {
		t.Errorf("before the primary has spoken: %v", uses)
	}
	c.Announce(types.AttrPostgreSQL, oldLibraries+using(types.CollationUse{}), "n1")
	if former, primary := plan.CollationsToAnnounce(c.S, "id-n2", nil), plan.CollationsToAnnounce(c.S, "id-n1", nil); len(former) != 0 || len(primary) != 1 {
		t.Errorf("afterwards: %v and %v", former, primary)
	}
}

func TestLocaleOfADatabase(t *testing.T) {
	t.Parallel()
	with := func(locale string) string {
		return fmt.Sprintf("service \"pg\" { type = \"postgresql\" }\nservice \"db\" {\n type = \"postgresql-database\"\n settings = { locale = %q }\n}\n", locale)
	}
	c := newPGCluster(t, 1)
	c.refuses(with("German"), "not a valid locale name")
	c.Run(with("de-DE"))
	if said := fmt.Sprint(c.Plan(with("de-DE")).Warnings); strings.Contains(said, "locale") {
		t.Errorf("an unchanged model: %s", said)
	}
	c.says(c.Plan(with("sv_SE.UTF-8")).Warnings, "keeps its locale")
}
