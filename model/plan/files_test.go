package plan_test

import (
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
)

// TestFiles: a program that reads its port in a file is told it there, so a successor can start beside it.
func TestFiles(t *testing.T) {
	t.Parallel()
	model := func(text string) string {
		return "service \"web\" {\n type = \"process\"\n port \"http\" {}\n run {\n command = [\"web\", self.files]\n files = { \"web.conf\" = " + text + " }\n }\n}\n"
	}
	c := modeltest.NewCluster(t, 1)
	c.Run(model(`"listen ${self.host}:${self.port.http}\n"`))
	was := c.Instance("web")
	if got := was.Spec.Files["web.conf"]; !was.Spec.Floating || got != "listen 10.0.0.1:@{port.http}\n" || was.Spec.Command[1] != "@{files}" {
		t.Errorf("floating %t, %q, %q", was.Spec.Floating, got, was.Spec.Command)
	}
	if _, diags := c.Compose(model(`join("", [for i in split("", "` + strings.Repeat("x", 300) + `") : "` + strings.Repeat("y", 300) + `"])`)); !strings.Contains(diags.Error(), "more than the limit of 64") {
		t.Errorf("a large file: %v", diags)
	}
	c.Run(model(`"listen ${self.host}:${self.port.http} fast\n"`))
	if now := c.Instance("web"); now.Key == was.Key {
		t.Error("another text, and it is the same instance")
	}
}
