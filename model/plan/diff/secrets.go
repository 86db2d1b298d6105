package diff

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// DescribeWithdrawn returns the message for secrets that get their earlier values back, as listed by state.WithoutTrialSecrets.
func DescribeWithdrawn(names []string) string {
	return "these secrets get their earlier values back: " + strings.Join(names, ", ")
}

var (
	passwordVariablePattern = regexp.MustCompile(`(?i)(^|_)(PASSWORD|PASSWD|PASS|SECRET|TOKEN|CREDENTIALS?|(API|ACCESS|PRIVATE|SECRET)_?KEY)$|_PWD$`)
	passwordInURLPattern    = regexp.MustCompile(`://[^/@:\s]*:[^/@\s]+@`)
)

// plaintextPasswordWarnings names environment variables of new instances that seem to hold a password, which every node could read.
func (p *Plan) plaintextPasswordWarnings() (warnings []string) {
	told := map[string]bool{}
	for _, r := range p.Added {
		for _, name := range state.SortedKeys(r.Spec.Env) {
			key, value := r.Service+"/"+name, r.Spec.Env[name]
			inURL := passwordInURLPattern.MatchString(value)
			if told[key] || len(state.SecretsIn(value)) > 0 || !inURL && (!passwordVariablePattern.MatchString(name) || len(value) < 4 || strings.ContainsAny(value[:1], "/.")) {
				continue
			}
			told[key] = true
			secret := strings.ToLower(strings.ReplaceAll(name, "_", "-"))
			// Keep this wording: clients of all releases match it, to replace the advice for a Compose project.
			warnings = append(warnings, fmt.Sprintf("the variable %s of %s looks like a password, and every node of the cluster can read it: better isonomia secret set %s, and secret.%s in the model",
				name, r.Service, secret, secret))
		}
	}
	return warnings
}

// SecretsOfRollback says what a rollback does about the secrets that the undone deployments have set.
type SecretsOfRollback struct {
	// Restored has the version that each secret goes back to, by the name of the secret.
	Restored map[string]uint64
	// Lost names the secrets whose earlier value is no longer kept.
	Lost []string
	// SetByHand names the secrets that a user has set manually since then, which a rollback never undoes. Before State version 22, values that a
	// deployment had set also counted as manual.
	SetByHand []string
}

// SecretsToRestore decides which version each secret gets in a rollback to target. s must not have secret versions that are still on trial.
func SecretsToRestore(s *state.State, target state.Intent) SecretsOfRollback {
	out := SecretsOfRollback{Restored: map[string]uint64{}}
	then := secretVersionsOfDeployment(s, target)
	for _, name := range state.SortedKeys(then) {
		secret := s.Secrets.At(state.SecretKey(target.System, name))
		wanted := versionAfterRollback(secret, then[name])
		version, _ := secret.Version(wanted)
		switch present := secret.Newest(); {
		case len(secret.Versions) == 0: // The secret was removed. That error is reported later, when the instances are built from the model.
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

// versionAfterRollback returns the secret version then, which the rollback's target used, unless a user has set a later one manually.
func versionAfterRollback(secret state.Secret, then uint64) uint64 {
	wanted := then
	// A secret's versions are ordered by their last use, so versions that a failed deployment has withdrawn come earlier.
	position := slices.IndexFunc(secret.Versions, func(v state.SecretVersion) bool { return v.Number == then })
	for _, v := range secret.Versions[position+1:] {
		if !v.ByDeploy {
			wanted = max(wanted, v.Number)
		}
	}
	return wanted
}

// secretVersionsOfDeployment returns the secret versions that a deployment used. Before State version 22, only its instances recorded them.
func secretVersionsOfDeployment(s *state.State, in state.Intent) map[string]uint64 {
	if len(in.Secrets) > 0 {
		return in.Secrets
	}
	versions := map[string]uint64{}
	specs, _ := query.IntentInstances(s, in)
	for _, r := range specs {
		for name, number := range r.Spec.Secrets {
			versions[name] = max(versions[name], number)
		}
	}
	return versions
}

// Warnings tells the user what the rollback does to each secret. keep is true if the user has asked to keep the current values.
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
