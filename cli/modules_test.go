package cli

import (
	"fmt"
	"testing"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// TestModulesOf: one line for a module from one place, with the nodes that have it; Isonomia's own come first.
func TestModulesOf(t *testing.T) {
	t.Parallel()
	got := modulesOf([]api.Member{
		{Name: "n1", Attributes: map[string]string{"modules": "git-repository,process", "dysnomia": "/usr/libexec/dysnomia/mongo-database,/etc/isonomia/modules/a"}},
		{Name: "n2", Attributes: map[string]string{"modules": "process", "dysnomia": "/usr/libexec/dysnomia/mongo-database"}},
		{Name: "n3", Attributes: map[string]string{"modules": "process", "dysnomia": "none"}},
	})
	want := "[{git-repository isonomia [n1]} {process isonomia [n1 n2 n3]} {a /etc/isonomia/modules [n1]} {mongo-database /usr/libexec/dysnomia [n1 n2]}]"
	if fmt.Sprint(got) != want {
		t.Errorf("got %v\nnot %s", got, want)
	}
}
