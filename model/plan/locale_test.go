package plan_test

import (
	"fmt"
	"strings"
	"testing"
)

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
