package diff

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/internal/text/suggest"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// DescribeWithdrawn returns the message for secrets that get their earlier values back, as listed by state.WithoutTrialSecrets.
func DescribeWithdrawn(names []string) string {
	if names = WithoutSealedTexts(names); len(names) == 0 {
		return "the services get their earlier values back"
	}
	return "these secrets get their earlier values back: " + strings.Join(names, ", ")
}

// WithoutSealedTexts returns the names of those secrets that people know by their names.
func WithoutSealedTexts(names []string) []string {
	return slices.DeleteFunc(slices.Clone(names), state.IsSealedText)
}

const healthCheckChanged = "its health check changed"

// withSecretChanges adds to the reasons for replacing an instance what differs in its secrets. A sealed text is named by the setting that it is in.
func withSecretChanges(reasons []string, was, is state.Spec) []string {
	for _, name := range query.ChangedKeys(was.Secrets, is.Secrets) {
		more, placeholder := []string{"secret " + name + " changed"}, state.SecretPlaceholder(name)
		switch inBoth := was.Secrets[name] != 0 && is.Secrets[name] != 0; {
		case !inBoth && len(changesOfSettingsWith(was, placeholder))+len(changesOfSettingsWith(is, placeholder)) > 0: // those settings differ themselves
			more = nil
		case state.IsSealedText(name):
			more = changesOfSettingsWith(is, placeholder)
		}
		if !query.SameJSON(was.Health, is.Health) { // the caller says so later
			more = slices.DeleteFunc(more, func(reason string) bool { return reason == healthCheckChanged })
		}
		for _, reason := range more {
			if !slices.Contains(reasons, reason) {
				reasons = append(reasons, reason)
			}
		}
	}
	return reasons
}

func changesOfSettingsWith(spec state.Spec, placeholder string) (reasons []string) {
	has := func(text string) bool { return strings.Contains(text, placeholder) }
	if slices.ContainsFunc(spec.Command, has) {
		reasons = append(reasons, "its command changed")
	}
	for _, name := range state.SortedKeys(spec.Env) {
		if has(spec.Env[name]) {
			reasons = append(reasons, "env "+name+" changed")
		}
	}
	for _, name := range state.SortedKeys(spec.Files) {
		if has(spec.Files[name]) {
			reasons = append(reasons, "file "+name+" changed")
		}
	}
	if spec.Health != nil && slices.ContainsFunc(spec.Health.Command, has) {
		reasons = append(reasons, healthCheckChanged)
	}
	return reasons
}

var (
	passwordVariablePattern = regexp.MustCompile(`(?i)(^|_)(PASSWORD|PASSWD|PASS|SECRET|TOKEN|CREDENTIALS?|(API|ACCESS|PRIVATE|SECRET)_?KEY)$|_PWD$`)
	passwordInURLPattern    = regexp.MustCompile(`://[^/@:\s]*:[^/@\s]+@`)
)

// plaintextPasswordWarnings names environment variables of new instances that seem to hold a password, which every node could read.
func (p *Plan) plaintextPasswordWarnings(isCompose bool) (warnings []string) {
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
			warnings = append(warnings, fmt.Sprintf("the variable %s of %s looks like a password, and every node of the cluster can read it: %s", name, r.Service,
				suggest.InLanguage(isCompose, "move the value to .env, where it is treated as a secret", fmt.Sprintf("better isonomia secret set %s, and secret.%[1]s in the model", secret))))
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
		wanted := secret.VersionToKeep(then[name])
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

// secretVersionsOfDeployment returns the secret versions that a deployment used. Before State version 22, only its instances recorded them.
func secretVersionsOfDeployment(s *state.State, in state.Intent) map[string]uint64 {
	if len(in.Secrets) > 0 {
		versions, used := maps.Clone(in.Secrets), state.SecretsOfTranslation(in.Source)
		maps.DeleteFunc(versions, func(name string, _ uint64) bool { return !used[name] })
		return versions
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

// Versions returns the versions that the rollback restores, or nil. keep is true if the user has asked to keep the current values, which does not
// apply to the text of a Compose file.
func (r SecretsOfRollback) Versions(keep bool) map[string]uint64 {
	versions := maps.Clone(r.Restored)
	maps.DeleteFunc(versions, func(name string, _ uint64) bool { return keep && !state.IsSealedText(name) })
	if len(versions) == 0 {
		return nil
	}
	return versions
}

// Notes tells the user which secrets the rollback restores, or keeps as requested.
func (r SecretsOfRollback) Notes(keep bool) []string {
	restored := WithoutSealedTexts(state.SortedKeys(r.Restored))
	switch kept := slices.Concat(restored, WithoutSealedTexts(r.Lost)); {
	case keep && len(kept) > 0:
		return []string{"these secrets keep their current values, although they were set by a deployment that is being rolled back: " + strings.Join(kept, ", ")}
	case !keep && len(restored) > 0:
		return []string{DescribeWithdrawn(restored) + ". If you have changed a password on purpose, for example in a database, add --keep-secrets"}
	}
	return nil
}

// Warnings tells the user which secrets the rollback should restore, and does not.
func (r SecretsOfRollback) Warnings(keep bool) (warnings []string) {
	add := func(names []string, format string) {
		if len(names) > 0 && !keep {
			warnings = append(warnings, fmt.Sprintf(format, strings.Join(names, ", ")))
		}
	}
	add(r.Lost, "these secrets cannot be rolled back, because their earlier values are no longer kept: %s")
	add(r.SetByHand, "these secrets keep their current values, because they were set manually or by an earlier release of Isonomia: %s")
	return warnings
}
