package raftfsm

import (
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// recordTrialSecrets deploys a secret, and aborts a deploy that changes it and adds another.
func (s *sim) recordTrialSecrets() {
	const system = "trial"
	deploy := func(names ...string) {
		d := diff.Draft{ID: fmt.Sprint(names), Kind: state.KindDeploy, At: s.now, Source: state.Source{Files: map[string][]byte{"services.hcl": []byte("\n")}}}
		for _, name := range names {
			number := s.state.Secrets.At(state.SecretKey(system, name)).NextNumber()
			d.Secrets = append(d.Secrets, state.SetSecret{System: system, Name: name, Version: state.SecretVersion{Number: number, Box: []byte("sealed")}})
		}
		s.accept(diff.Diff(s.state, system, diff.Manifest{}).Commands(d)...)
	}
	settle := func() {
		sys := s.state.Systems.At(system)
		s.accept(state.Finish{System: system, Intent: sys.Intent, Generation: sys.Generation, Outcome: state.Settled})
	}
	deploy("old")
	settle()
	deploy("old", "new")
	s.accept(diff.Diff(s.state, system, diff.Manifest{}).Commands(diff.Draft{ID: "withdraw", Kind: state.KindAuto, Target: 1, Ending: state.Aborted, At: s.now, WithdrawsSecrets: true})...)
	settle()
	s.await(10 * time.Minute)
}
