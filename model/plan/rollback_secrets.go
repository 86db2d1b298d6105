package plan

import (
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// SecretsOfRollback says what a rollback does about the secrets that the undone deployments have set.
type SecretsOfRollback struct {
	// Restored has the versions that become the present ones again, by the name of the secret.
	Restored map[string]uint64
	// Lost names the secrets whose earlier value is no longer kept.
	Lost []string
	// SetByHand names the secrets that a person has set since, which a rollback never undoes. Before State version 22, the
	// values of a deployment were not told apart from those.
	SetByHand []string
}

// SecretsToRestore decides about each secret for a rollback to an intent. s must be without the secrets that are on trial.
func SecretsToRestore(s *state.State, target state.Intent) SecretsOfRollback {
	out := SecretsOfRollback{Restored: map[string]uint64{}}
	then := secretVersionsOf(s, target)
	for _, name := range state.SortedKeys(then) {
		secret := s.Secrets.At(state.SecretKey(target.System, name))
		wanted := versionAfterRollback(secret, then[name])
		version, _ := secret.Version(wanted)
		switch present := secret.Newest(); {
		case len(secret.Versions) == 0: // it was removed, which composing reports
		case present.Number == wanted && wanted != then[name]:
			out.SetByHand = append(out.SetByHand, name)
		case present.Number == wanted:
		case version.Box == nil:
			out.Lost = append(out.Lost, name)
		default:
			out.Restored[name] = wanted
		}
	}
	return out
}

// versionAfterRollback returns the version with which an intent ran, or the last one that a person has set since.
func versionAfterRollback(secret state.Secret, then uint64) uint64 {
	wanted := then
	// Versions are in the order in which they were last in use, so those that a failed deployment has withdrawn come earlier.
	position := slices.IndexFunc(secret.Versions, func(v state.SecretVersion) bool { return v.Number == then })
	for _, v := range secret.Versions[position+1:] {
		if !v.ByDeploy {
			wanted = max(wanted, v.Number)
		}
	}
	return wanted
}

// secretVersionsOf returns the versions with which an intent ran. Before State version 22, only its instances recorded them.
func secretVersionsOf(s *state.State, in state.Intent) map[string]uint64 {
	if len(in.Secrets) > 0 {
		return in.Secrets
	}
	versions := map[string]uint64{}
	specs, _ := IntentInstances(s, in)
	for _, r := range specs {
		for name, number := range r.Spec.Secrets {
			versions[name] = max(versions[name], number)
		}
	}
	return versions
}

// Warnings names the secrets for a plan. keep says that the person has asked to keep the present values.
func (r SecretsOfRollback) Warnings(keep bool) (warnings []string) {
	add := func(names []string, format string) {
		if len(names) > 0 {
			warnings = append(warnings, fmt.Sprintf(format, strings.Join(names, ", ")))
		}
	}
	if keep {
		add(append(state.SortedKeys(r.Restored), r.Lost...), "these secrets keep their current values, although they were set by a deployment that is being rolled back: %s")
		return warnings
	}
	if len(r.Restored) > 0 {
		warnings = append(warnings, DescribeWithdrawn(state.SortedKeys(r.Restored))+". If you have changed a password on purpose, for example in a database, add --keep-secrets")
	}
	add(r.Lost, "these secrets cannot be rolled back, because their earlier values are no longer kept: %s")
	add(r.SetByHand, "these secrets keep their current values, because they were set manually or by an earlier release of Isonomia: %s")
	return warnings
}
