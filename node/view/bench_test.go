package view

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
)

func BenchmarkStatusOf1000Services(b *testing.B) {
	var model strings.Builder
	model.WriteString(modeltest.Service("s0", ""))
	for i := 1; i < 1000; i++ {
		model.WriteString(modeltest.Service(fmt.Sprint("s", i), fmt.Sprintf(`depends_on = { on = "s%d" }`, i/10)))
	}
	c := modeltest.NewCluster(b, 3)
	c.Upgrade()
	answer := func(b *testing.B) {
		b.Helper()
		for b.Loop() {
			status := Status(c.S, "default", nil)
			status.Problems = Problems(c.S, health.Problems(c.S, health.Observations{Leader: "id-n1", Systems: map[string]health.Wanted{"default": {}}}))
			if _, err := json.Marshal(status); err != nil {
				b.Fatal(err)
			}
		}
	}
	c.Run(model.String())
	b.Run("settled", answer)
	c.Deploy(strings.ReplaceAll(model.String(), `["run"]`, `["run", "anew"]`))
	for _, r := range c.S.SystemInstances("default") {
		c.Advance(r)
	}
	b.Run("deploying", answer)
	c.Down("n2")
	b.Run("broken", answer)
}
