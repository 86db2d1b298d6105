package raftfsm

import (
	"time"

	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// recordProject deploys a Compose project with three passwords in turn, edits its files, and rolls back to the first password.
func (s *sim) recordProject() {
	const system = "project"
	source := state.Source{Files: map[string][]byte{"compose.hcl": []byte("\n")}, Format: state.SourceFormat{Language: state.LanguageCompose, SecondCopy: true},
		Project: []byte("sealed"), Labels: map[string]string{"volume-a": "volume a"}, Images: map[string]state.ImageVersion{"web": {Name: "web:1", Digest: "sha256:1", Created: s.now}}}
	commands := func(d diff.Draft) []state.Command {
		d.At, d.Source = s.now, source
		return diff.Diff(s.state, system, diff.Manifest{}).Commands(d)
	}
	settle := func() {
		sys := s.state.Systems.At(system)
		s.accept(state.Finish{System: system, Intent: sys.Intent, Generation: sys.Generation, Outcome: state.Settled})
	}
	for i, id := range []string{"first password", "second password", "third password"} {
		set := state.SetSecret{System: system, Name: "db", Version: state.SecretVersion{Number: uint64(i + 1), Box: []byte(id)}}
		s.accept(commands(diff.Draft{ID: id, Kind: state.KindDeploy, Secrets: []state.SetSecret{set}, KeepsRunning: i == 0})...)
		settle()
	}
	s.accept(state.SetProject{System: system, Intent: 3, Project: []byte("edited")})
	s.apply(state.SetProject{System: system, Intent: 2, Project: []byte("late")})
	s.apply(commands(diff.Draft{ID: "lost password", Kind: state.KindRollback, Target: 1, RestoresSecrets: map[string]uint64{"db": 9}})...)
	s.accept(commands(diff.Draft{ID: "earlier password", Kind: state.KindRollback, Target: 1, RestoresSecrets: map[string]uint64{"db": 1}})...)
	settle()
	s.await(10 * time.Minute)
}
