package plan

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// secretsOf returns what expressions need to know of a system's secrets. In an adaptation a missing secret is no error.
func secretsOf(s *state.State, system string, adapt bool) config.Secrets {
	out := config.Secrets{Versions: map[string]uint64{}, Any: adapt}
	for _, secret := range s.Secrets.Prefix(state.SecretKey(system, "")) {
		out.Versions[secret.Name] = secret.Newest().Number
	}
	return out
}

// given returns the versions of the secrets that an instance gets. They are part of its key. A secret may also come
// from the settings of a dependency.
func given(s *config.Service, sp state.Spec, known config.Secrets, makes bool) (versions map[string]uint64, diags config.Diagnostics) {
	rep := &config.Reporter{}
	give := func(name string, at hcl.Range) {
		made := state.IsMadeSecret(name)
		if known.Versions[name] == 0 && !known.Any && !made {
			config.NoSecret(name, at, known, rep)
		}
		if versions == nil {
			versions = map[string]uint64{}
		}
		if versions[name] = known.Versions[name]; made {
			versions[name] = max(1, versions[name]) // it is made before the instance starts
		}
	}
	if makes && needsPassword(s.Type, sp.Settings) {
		give(state.MadeSecret(s.Name), s.Range)
	}
	if s.Run != nil {
		for _, n := range s.Run.Secrets {
			give(n.Name, n.Range)
		}
	}
	for _, texts := range []map[string]string{sp.Env, sp.Files, sp.Settings} {
		for _, k := range state.SortedKeys(texts) {
			for _, name := range state.SecretsIn(texts[k]) {
				give(name, s.Range)
			}
		}
	}
	seen := slices.Clone(sp.Command)
	if sp.Health != nil {
		seen = append(seen, sp.Health.Command...)
	}
	if s.IsContainer() { // many images take a password in no other way
		for _, name := range state.SecretsIn(strings.Join(seen, " ")) {
			give(name, s.Range)
		}
		seen = nil
	}
	diags = rep.Result()
	for _, text := range append(seen, sp.Dir) {
		if names := state.SecretsIn(text); len(names) > 0 {
			diags = append(diags, config.Problem(s.Range, fmt.Sprintf("every user on the node could read secret %s, because it appears in a command line of service %q", names[0], s.Name), "Pass the secret to the program in env instead."))
		}
	}
	return versions, diags
}

// needsPassword reports whether the cluster must generate a password for a service.
func needsPassword(typ string, settings map[string]string) bool {
	name := types.Of(typ).Password.String()
	return name != "" && settings[name] == ""
}

// newestSecrets reports whether an instance has the newest version of all its secrets.
func newestSecrets(s *state.State, r state.InstanceSpec) bool {
	for name, number := range r.Spec.Secrets {
		if s.Secrets.At(state.SecretKey(r.System, name)).Newest().Number != number {
			return false
		}
	}
	return true
}

// DescribeWithdrawn tells of the secrets that state.WithoutTrialSecrets names.
func DescribeWithdrawn(names []string) string {
	return "these secrets get their earlier values back: " + strings.Join(names, ", ")
}

var (
	passwordName = regexp.MustCompile(`(?i)(^|_)(PASSWORD|PASSWD|PASS|SECRET|TOKEN|CREDENTIALS?|(API|ACCESS|PRIVATE|SECRET)_?KEY)$|_PWD$`)
	passwordURL  = regexp.MustCompile(`://[^/@:\s]*:[^/@\s]+@`)
)

// tellPasswords names variables of new instances that seem to hold a password which all nodes can read.
func (p *Plan) tellPasswords(s *state.State) (warnings []string) {
	if s.Version < 3 {
		return nil // there are no secrets yet
	}
	told := map[string]bool{}
	for _, r := range p.Added {
		for _, name := range state.SortedKeys(r.Spec.Env) {
			key, value := r.Service+"/"+name, r.Spec.Env[name]
			inURL := passwordURL.MatchString(value)
			if told[key] || len(state.SecretsIn(value)) > 0 || !inURL && (!passwordName.MatchString(name) || len(value) < 4 || strings.ContainsAny(value[:1], "/.")) {
				continue
			}
			told[key] = true
			secret := strings.ToLower(strings.ReplaceAll(name, "_", "-"))
			// Clients of all releases find the advice by its words, to replace it for a Compose project.
			warnings = append(warnings, fmt.Sprintf("the variable %s of %s looks like a password, and every node of the cluster can read it: better isonomia secret set %s, and secret.%s in the model",
				name, r.Service, secret, secret))
		}
	}
	return warnings
}
