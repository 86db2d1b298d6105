package compose

import (
	"cmp"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"
)

// defaultRestartPolicy returns the policy of a service that names none. As under Docker, a failed program stays stopped, since it may have done half of
// its work. But a server is restarted, because nobody wants it to stay down. An unchanged service keeps the default that it has.
func (t *translator) defaultRestartPolicy(s *service) string {
	runsImagesServer := len(s.image.Ports) > 0 && s.Command == nil && s.Entrypoint == nil
	isNeeded := slices.ContainsFunc(t.services, func(other *service) bool { _, depends := other.DependsOn[s.Name]; return depends })
	listener := cmp.Or(s.networkOwner, s) // a container that joins another's network has its ports there
	isServer := len(listener.Ports)+len(listener.Expose)+len(listener.ingressEntries)+len(s.ingressEntries) > 0 || s.hasHealthCheck() || runsImagesServer || isNeeded
	policy, other := types.RestartPolicyNo, types.RestartPolicyOnFailure
	if isServer && !t.project.Selection.AbortsOnExit || s.isReplicatedPostgres() {
		policy, other = other, policy
	}
	if t.deployedSetting(s, "restart").hasText(other) && !t.project.deployed.Down && t.isUnchanged(s) {
		return other
	}
	return policy
}

// givesExitCode reports whether the command exits with the code of s. A second run could hide the failure of the first.
func (t *translator) givesExitCode(s *service) bool {
	from := t.project.Selection.ExitCodeFrom
	return from != "" && ServiceName(from) == s.name && !s.isReplicatedPostgres()
}
