package plan

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan/transplant"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// An edition is a version of the model language. Stored deployments do not record their edition, but first-edition instance keys are recognisable.
// Such a model keeps getting those keys, so that its edition is still recognisable after a failover.

// StoredModel parses the model of a stored deployment (intent) by the rules that it was deployed with. An undeploy has no source, and gives an empty
// model.
func StoredModel(parse config.Parser, s *state.State, in state.Intent) (*config.Model, config.Diagnostics) {
	if len(in.Source.Files) == 0 {
		return &config.Model{}, nil
	}
	parse = transplant.Parser(withDeployedModelFallback(parse), in.Source.Transplant)
	current, diags := parse(in.Source)
	had := firstEditionInstances(s, in)
	if len(had) == 0 {
		return withMirrorKeptAfterRollback(s, in, withoutLostMirror(s, in, current)), diags
	}
	// A later deployment that changed no instance also has first-edition keys, but its text may need the current rules.
	first, firstDiags := config.FirstEdition.Parse(parse, in.Source)
	if first == nil || current != nil && countReproducedInstances(s, in, current, had) > countReproducedInstances(s, in, first, had) {
		return current, diags
	}
	return first, firstDiags
}

// withDeployedModelFallback wraps parse, so that it also reads a deployed model that exceeds the evaluation limit, which earlier releases lacked.
func withDeployedModelFallback(parse config.Parser) config.Parser {
	return func(src state.Source) (*config.Model, config.Diagnostics) {
		if m, diags := parse(src); m != nil {
			return m, diags
		}
		return config.Parse(src, config.Known{Modules: config.Types(), Deployed: true})
	}
}

// firstEditionInstances returns the newest instances that each service of a deployment has had, even if the service is waiting for a node now. It
// returns nil if any of them is of a later edition.
func firstEditionInstances(s *state.State, in state.Intent) (had []state.InstanceSpec) {
	keys, _ := s.Manifest(in.System, in.Last)
	newest := map[string]uint64{} // each service's newest generation with an instance
	for n := in.Last; ; n-- {
		for _, key := range keys {
			r, kept := s.Specs.Get(key)
			switch {
			case !kept || newest[r.Service] > n:
			case !IsFirstEdition(r):
				return nil
			default:
				had, newest[r.Service] = append(had, r), n
			}
		}
		if before, kept := s.Generation(in.System, n-1); !kept || before.Intent != in.Number {
			return had
		}
		g, _ := s.Generation(in.System, n)
		keys = g.Gone
	}
}

// countReproducedInstances counts how many of the given first-edition instances result from planning the model m with all nodes up. Whichever rules
// have parsed m, its instances get the form of the first edition, so that only their values are compared.
func countReproducedInstances(s *state.State, in state.Intent, m *config.Model, instances []state.InstanceSpec) (count int) {
	then, inFirstForm := *s, *m
	inFirstForm.Edition = config.FirstEdition
	for id, n := range s.Nodes.All() {
		n.Down, n.Draining, n.Left = false, false, false
		then.Nodes = then.Nodes.Set(id, n)
	}
	again := composeParsed(&then, in, &inFirstForm)
	again.Prefer = instances
	manifest, diags := again.Run()
	if diags.HasErrors() {
		return 0
	}
	values := func(r state.InstanceSpec) string {
		r.DependsOn = nil // DependsOn contains instance keys, which differ between editions of the model language
		return instanceID(r)
	}
	given := map[string]bool{}
	for _, r := range manifest.Instances {
		given[values(r)] = true
	}
	for _, r := range instances {
		if given[values(r)] {
			count++
		}
	}
	return count
}

// IsFirstEdition reports whether an instance was planned by the rules of the first edition of the model language.
func IsFirstEdition(r state.InstanceSpec) bool { return r.Key == firstEditionKey(r) }

func (c *composer) usesFirstEdition() bool { return c.in.Model.Edition == config.FirstEdition }

var firstEditionTypes = []string{types.Process, types.SQLite, types.Fileset, types.PostgreSQL, types.MySQL, types.Git, types.Subversion, types.Redis}

// convertToFirstEdition gives an instance its first-edition key. It rejects features that such a key does not cover.
func (c *composer) convertToFirstEdition(s *config.Service, r *state.InstanceSpec) {
	r.Key, r.Copies, r.Guest = firstEditionKey(*r), "", ""
	var known state.InstanceSpec
	if json.Unmarshal(firstEditionEncoding(*r), &known) != nil || instanceID(known) != instanceID(*r) || !slices.Contains(firstEditionTypes, s.Type) {
		c.fail(s.Range, fmt.Sprintf("service %q uses a feature that release 1ccab31, which deployed it, did not have", s.Name), "Deploy the model again.")
	}
}

func firstEditionKey(r state.InstanceSpec) string {
	sum := sha256.Sum256(firstEditionEncoding(r))
	return state.InstanceKey(r.Node, hex.EncodeToString(sum[:12]))
}

// firstEditionEncoding returns the bytes that the first release hashed to get an instance key. Never change this encoding.
func firstEditionEncoding(r state.InstanceSpec) []byte {
	type health struct {
		HTTP              string
		TCP               bool
		Command           []string
		Port              string
		Interval, Timeout time.Duration
	}
	type spec struct {
		Type, Package    string
		Command          []string
		Env              map[string]string
		Dir, User, Host  string
		Ports            map[string]int
		Health           *health
		Grace, StartWait time.Duration
		Settings         map[string]string
		UID              int
		Scopes           map[string]state.PortAssign
		Timeline         string `json:",omitempty"`
		Restarted        uint64 `json:",omitempty"` // only releases after the first set Restarted
	}
	type instance struct {
		Key, System, Service, Node, Container string
		Spec                                  spec
		DependsOn, After                      []string
		Exclusive, Managed                    bool
		Needs                                 map[string]int64 `json:",omitempty"`
	}
	p := r.Spec
	old := spec{p.Type, p.Package, p.Command, p.Env, p.Dir, p.User, p.Host, p.Ports, nil, p.Grace, p.StartWait, p.Settings, p.UID, p.Scopes, p.Timeline, p.Restarted}
	if h := p.Health; h != nil {
		old.Health = &health{h.HTTP, h.TCP, h.Command, h.Port, h.Interval, h.Timeout}
	}
	b, _ := json.Marshal(instance{"", r.System, r.Service, r.Node, r.Container, old, r.DependsOn, nil, r.Exclusive, r.Managed, r.Needs}) // json.Marshal cannot fail for plain data
	return b
}
