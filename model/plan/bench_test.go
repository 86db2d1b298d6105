package plan_test

import (
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// large is a State with so many nodes in ten zones, and nothing deployed.
func large(nodes int) *state.State {
	s := &state.State{Version: 1, Cluster: state.Cluster{ID: "test"}}
	for i := range nodes {
		id := fmt.Sprintf("%04x-%04d", i*7919%65536, i)
		s.Nodes = s.Nodes.Set(id, state.Node{ID: id, Name: fmt.Sprintf("n%04d", i), Host: fmt.Sprintf("10.0.%d.%d", i/250, i%250), Epoch: 1,
			Attributes: map[string]string{state.DataAttribute: "/data", "zone": fmt.Sprint("z", i%10), "arch": "amd64", "os": "linux", "cores": "32", "memory": "68719476736", "disk": "1000000000000", "disk_free": "500000000000", "modules": "process"}})
	}
	return s
}

// system is a model with so many services: each second one depends on the one before it and has its address.
func system(services int, more, distribution string) string {
	var b strings.Builder
	for i := range services {
		fmt.Fprintf(&b, "service \"s%05d\" {\n type = \"process\"\n port \"http\" {}\n", i)
		if i%2 == 1 {
			fmt.Fprintf(&b, " depends_on = { up = \"s%05d\" }\n run {\n command = [\"run\", self.port.http]\n env = { UP = \"${dep.up.host}:${dep.up.port.http}\" }\n }\n", i-1)
		} else {
			b.WriteString(" run {\n command = [\"run\", self.port.http]\n }\n")
		}
		b.WriteString(more + "}\n")
	}
	return b.String() + "distribution {\n" + distribution + "\n}\n"
}

// cpuTime reports what an iteration takes of the processors, which other work on the machine does not change much.
func cpuTime(b *testing.B) func() {
	used := func() int64 {
		var u syscall.Rusage
		_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u)
		return u.Utime.Nano() + u.Stime.Nano()
	}
	before := used()
	return func() { b.ReportMetric(float64(used()-before)/1e6/float64(b.N), "cpu-ms/op") }
}

const (
	benchNodes    = 1_000
	benchServices = 10_000
	benchNeeds    = " resources {\n memory = \"2GiB\"\n cores = 1\n }\n constraint {\n attribute = \"arch\"\n value = \"amd64\"\n }\n constraint {\n expression = node.zone != \"z9\"\n }\n"
)

// BenchmarkCompose composes 10,000 services on 1,000 nodes: placement, numbers, resolving and hashing, all that the leader
// does before it writes. Parsing is not in it; BenchmarkParse is its own.
func BenchmarkCompose(b *testing.B) {
	for _, bc := range []struct{ name, more, distribution string }{
		{"spread", "", ""},
		{"constraints", benchNeeds, ""},
		{"round-robin", benchNeeds, `strategy = "round-robin"`},
		{"lowest-bidder", benchNeeds, "strategy = \"lowest-bidder\"\nresource = \"memory\""},
		{"min-set-cover", benchNeeds, `strategy = "min-set-cover"`},
		{"multiway-cut", benchNeeds, `strategy = "multiway-cut"`},
		{"graph-colouring", benchNeeds, `strategy = "graph-colouring"`},
		{"optimal", benchNeeds, `strategy = "optimal"`},
	} {
		b.Run(bc.name, func(b *testing.B) {
			s := large(benchNodes)
			m := modeltest.Parse(b, system(benchServices, bc.more, bc.distribution))
			defer cpuTime(b)()
			for b.Loop() {
				manifest, diags := plan.Compose{State: s, System: "default", Model: m}.Run()
				if diags.HasErrors() || len(manifest.Instances) != benchServices {
					b.Fatalf("%d instances: %v", len(manifest.Instances), diags)
				}
			}
		})
	}
}

// deployed is the State after a model was deployed in it.
func deployed(b *testing.B, s *state.State, m *config.Model) *state.State {
	manifest, diags := plan.Compose{State: s, System: "default", Model: m}.Run()
	if diags.HasErrors() {
		b.Fatal(diags)
	}
	for i, cmd := range diff.Diff(s, "default", manifest).Commands(diff.Draft{ID: "p", Kind: state.KindDeploy, At: modeltest.Epoch}) {
		var res []state.Result
		if s, res = state.Apply(s, uint64(i+1), []state.Command{cmd}); res[0].Code != state.OK {
			b.Fatal(res[0])
		}
	}
	return s
}

// BenchmarkDecide is a turn of the leader while 10,000 services start: one report, then Decide.
func BenchmarkDecide(b *testing.B) {
	s := deployed(b, large(benchNodes), modeltest.Parse(b, system(benchServices, "", "")))
	_, mem, _ := reconcile.Decide(s, reconcile.View{}, reconcile.Memory{}, modeltest.Epoch)
	instances := s.SystemInstances("default")
	defer cpuTime(b)()
	i := 0
	for b.Loop() {
		r := instances[i%len(instances)]
		i++
		s, _ = state.Apply(s, s.Index+1, []state.Command{state.Reports{Node: r.Node, Epoch: 1, Items: []state.Report{{Instance: r.Key, Phase: state.Prepared}}}})
		_, mem, _ = reconcile.Decide(s, reconcile.View{}, mem, modeltest.Epoch)
	}
}

// BenchmarkAdapt composes anew what is deployed, when nothing changed, and when a node is down: what the leader does
// whenever that happens.
func BenchmarkAdapt(b *testing.B) {
	text := system(benchServices, benchNeeds, "")
	m := modeltest.Parse(b, text)
	s := large(benchNodes)
	s = deployed(b, s, m)
	down, _ := s.NodeByName("n0500")
	for name, s := range map[string]*state.State{"nothing changed": s, "a node is down": plan.WithNodes(s, func(n state.Node) state.Node { n.Down = true; return n }, down.ID)} {
		b.Run(name, func(b *testing.B) {
			moved := 0
			defer cpuTime(b)()
			for b.Loop() {
				m, diags := plan.Compose{State: s, System: "default", Model: m, Adapt: true}.Run()
				if diags.HasErrors() {
					b.Fatal(diags)
				}
				moved = 0
				for _, c := range diff.Diff(s, "default", m).Changes {
					if c.Action == diff.ActMove {
						moved++
					}
				}
			}
			b.ReportMetric(float64(moved), "moves")
		})
	}
}

// sleepers is a model of so many services that only sleep.
func sleepers(services int, prefix, seconds string) string {
	var b strings.Builder
	for i := range services {
		fmt.Fprintf(&b, "service \"%s%05d\" {\n type = \"process\"\n run {\n command = [\"sleep\", %q]\n env = { LANG = \"C\" }\n }\n}\n", prefix, i, seconds)
	}
	return b.String()
}

// BenchmarkPlan makes the plans and commands for changes of a system on 5 nodes. The time for each service must not grow with their number.
func BenchmarkPlan(b *testing.B) {
	for _, services := range []int{1000, 8000} {
		c := modeltest.NewCluster(b, 5)
		c.Upgrade()
		empty := c.S
		c.Run(sleepers(services, "s", "1"))
		c.Run(sleepers(services, "s", "2"))
		c.Drain("n5", true)
		drained := c.S
		c.Drain("n5", false)
		deploy := func(s *state.State, text string) func() (*state.State, diff.Manifest, config.Diagnostics) {
			model := modeltest.Parse(b, text)
			return func() (*state.State, diff.Manifest, config.Diagnostics) {
				m, diags := plan.Compose{State: s, System: "default", Model: model}.Deployment()
				return s, m, diags
			}
		}
		for _, k := range []struct {
			name    string
			compose func() (*state.State, diff.Manifest, config.Diagnostics)
		}{
			{"new", deploy(empty, sleepers(services, "s", "1"))},
			{"unchanged", deploy(c.S, sleepers(services, "s", "2"))},
			{"upgrade", deploy(c.S, sleepers(services, "s", "3"))},
			{"others", deploy(c.S, sleepers(services, "t", "3"))},
			{"rollback", func() (*state.State, diff.Manifest, config.Diagnostics) {
				m, diags := plan.ComposeRollback(drained, "default", 1, nil)
				return drained, m, diags
			}},
		} {
			b.Run(fmt.Sprint(k.name, "-", services), func(b *testing.B) {
				for b.Loop() {
					s, m, diags := k.compose()
					if diags.HasErrors() {
						b.Fatal(diags)
					}
					diff.Strangers(s, "default", m)
					diff.Diff(s, "default", m).Commands(diff.Draft{ID: "p", Kind: state.KindDeploy, At: modeltest.Epoch})
				}
				b.ReportMetric(float64(b.Elapsed().Microseconds())/float64(b.N*services), "µs/service")
			})
		}
	}
}
