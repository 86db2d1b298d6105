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

// findPreviousVersionResponse returns the previous version's first response to a test request. A fault during the deployment must not let a worse version pass, so
// the response is saved on disk. If the previous version is gone, its last real requests are used instead.
func (a *Agent) findPreviousVersionResponse(ctx context.Context, s *state.State, r state.Instance, v state.Visit) health.Answer {
	if answer := a.comparisons.file.get(s, r, v); answer.Reception != health.NotAsked {
		return answer
	}
	if answer := a.probePreviousVersion(ctx, s, r, v); answer.Reception != health.NotAsked {
		if err := a.comparisons.file.put(s, r, v, answer); err != nil {
			a.cfg.Log.Warn("cannot save the previous version's HTTP response for comparison", "service", r.Service, "err", err)
		}
		return answer
	}
	if v.Port == listAllPortsWildcard {
		return health.Answer{}
	}
	q := health.TallyQuery{System: r.System, Service: r.Service, Ages: health.AgesBefore(deploymentTime(s, r.System), time.Now())}
	periods, _ := a.cfg.tally(ctx, q)
	return health.AnswerByRequests(r, periods)
}

// deploymentTime returns when a system's newest deployment was requested. That time identifies the deployment, even after the system was deleted.
func deploymentTime(s *state.State, system string) time.Time {
	in, _ := s.Intent(system, s.Systems.At(system).Intent)
	return in.At
}

// baselineResponseFile stores, for each system's newest deployment, how the previous versions of its services responded to test requests.
type baselineResponseFile struct {
	path string
	mu   sync.Mutex
}

type storedBaselineResponse struct {
	System string        `json:"system"`
	Intent time.Time     `json:"intent"`
	Answer health.Answer `json:"answer"`
}

func baselineResponseName(r state.Instance, v state.Visit) string {
	return fmt.Sprintf("%s/%s/%s", r.System, r.Service, v.Port)
}

// read returns the stored responses of previous service versions that belong to current deployments. The caller holds k.mu.
func (k *baselineResponseFile) read(s *state.State) map[string]storedBaselineResponse {
	var all map[string]storedBaselineResponse
	if content, err := os.ReadFile(k.path); err != nil || json.Unmarshal(content, &all) != nil || all == nil {
		return map[string]storedBaselineResponse{} // losing the file only means that fewer responses of the previous version can be compared
	}
	maps.DeleteFunc(all, func(_ string, b storedBaselineResponse) bool { return !b.Intent.Equal(deploymentTime(s, b.System)) })
	return all
}

func (k *baselineResponseFile) get(s *state.State, r state.Instance, v state.Visit) health.Answer {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.read(s)[baselineResponseName(r, v)].Answer
}

func (k *baselineResponseFile) put(s *state.State, r state.Instance, v state.Visit, answer health.Answer) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	all := k.read(s)
	all[baselineResponseName(r, v)] = storedBaselineResponse{r.System, deploymentTime(s, r.System), answer}
	content, err := json.Marshal(all)
	if err != nil {
		return err
	}
	durable.Sweep(k.path)
	return durable.WriteFile(k.path, content, 0o600)
}
