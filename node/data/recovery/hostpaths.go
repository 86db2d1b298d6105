package recovery

import (
	"fmt"
	"path"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// filesChoices returns what the request says about the files that are already in host paths, by path. old is the State in the backup.
func filesChoices(old *state.State, req api.SiteRecoveryRequest) (map[string]state.FilesChoice, error) {
	saved, choices := map[string]bool{}, map[string]state.FilesChoice{}
	for _, p := range old.Policies.Refs("") {
		saved[p.HostPath] = true
	}
	for choice, names := range map[state.FilesChoice][]string{state.FilesKeep: req.KeepFiles, state.FilesReplace: req.ReplaceFiles} {
		for _, name := range names {
			switch name = path.Clean(name); {
			case !saved[name]:
				return nil, &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("the backup has no host path %.200q", name), Hint: "isonomia backup fetch lists its host paths."}
			case choices[name] != "" && choices[name] != choice:
				return nil, usageError(fmt.Errorf("--keep-files and --replace-files both name %s", name))
			}
			choices[name] = choice
		}
	}
	return choices, nil
}

// lateChoices returns the commands that pass the user's choices to the host paths of a recovered system that are not filled yet.
func (t *clusterRecovery) lateChoices(s *state.State, system string) (cmds []state.Command) {
	for component, held := range s.Custody.Refs(system + "/") {
		a, choice := held.Attempt, t.files[t.src.state.PolicyOf(component).HostPath]
		if held.TakingOver() && a.Files != "" && choice != "" && choice != a.Files {
			cmds = append(cmds, state.FallBack{Component: component, Timeline: held.Timeline, Snapshot: a.Snapshot, To: a.To, Final: a.Final,
				Files: choice, Why: fmt.Sprintf("a user chose to %s the files in the host path", choice), At: time.Now().UTC()})
		}
	}
	return cmds
}
