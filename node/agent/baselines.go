package agent

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// findBaseline returns what the predecessor has answered first. A fault during the deployment must not let a worse version pass,
// so the answer outlives the agent, and the last requests stand in for a predecessor that is gone.
func (a *Agent) findBaseline(ctx context.Context, s *state.State, r state.Instance, v state.Visit) health.Answer {
	if answer := a.comparisons.kept.get(s, r, v); answer.Reception != health.NotAsked {
		return answer
	}
	if answer := a.visitPredecessor(ctx, s, r, v); answer.Reception != health.NotAsked {
		if err := a.comparisons.kept.put(s, r, v, answer); err != nil {
			a.cfg.Log.Warn("cannot save the previous version's HTTP response for comparison", "service", r.Service, "err", err)
		}
		return answer
	}
	if a.cfg.Tally == nil || v.Port == everyPort {
		return health.Answer{}
	}
	q := health.TallyQuery{System: r.System, Service: r.Service, Ages: health.AgesBefore(intentTime(s, r.System), time.Now())}
	return health.AnswerByRequests(r, a.cfg.Tally(ctx, q).Of(r.System, r.Service, len(q.Ages)))
}

// intentTime tells a deployment from all others, even after its system was deleted.
func intentTime(s *state.State, system string) time.Time {
	in, _ := s.Intent(system, s.Systems.At(system).Intent)
	return in.At
}

// keptBaselines is a file with what predecessors have answered in the newest deployment of each system.
type keptBaselines struct {
	path string
	mu   sync.Mutex // guards the file
}

type keptBaseline struct {
	System string        `json:"system"`
	Intent time.Time     `json:"intent"`
	Answer health.Answer `json:"answer"`
}

func baselineName(r state.Instance, v state.Visit) string {
	return fmt.Sprintf("%s/%s/%s", r.System, r.Service, v.Port)
}

// read returns those that still hold. k.mu is held.
func (k *keptBaselines) read(s *state.State) map[string]keptBaseline {
	var all map[string]keptBaseline
	if content, err := os.ReadFile(k.path); err != nil || json.Unmarshal(content, &all) != nil || all == nil {
		return map[string]keptBaseline{} // there is less to compare
	}
	maps.DeleteFunc(all, func(_ string, b keptBaseline) bool { return !b.Intent.Equal(intentTime(s, b.System)) })
	return all
}

func (k *keptBaselines) get(s *state.State, r state.Instance, v state.Visit) health.Answer {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.read(s)[baselineName(r, v)].Answer
}

func (k *keptBaselines) put(s *state.State, r state.Instance, v state.Visit, answer health.Answer) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	all := k.read(s)
	all[baselineName(r, v)] = keptBaseline{r.System, intentTime(s, r.System), answer}
	content, err := json.Marshal(all)
	if err != nil {
		return err
	}
	durable.Sweep(k.path)
	return durable.WriteFile(k.path, content, 0o600)
}
