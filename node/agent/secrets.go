package agent

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Secrets gives access to the secrets in State that this node may read.
type Secrets interface {
	// Open returns the values that an instance on this node is given, by name.
	Open(s *state.State, r state.InstanceSpec) (map[string][]byte, error)
	// Fill puts values in the place of placeholders.
	Fill(system string, settings map[string]string) map[string]string
}

// secretsDir returns where the secrets of an instance are as files.
func (i *instances) secretsDir(key string) string {
	dir, err := i.memory.Find()
	if err != nil {
		return ""
	}
	return filepath.Join(dir, filepath.Base(key))
}

// withSecrets gives an instance the values of its secrets. readSecrets reports unreadable ones, before the instance starts.
func (i *instances) withSecrets(s *state.State, r state.InstanceSpec, in activate.Instance) activate.Instance {
	if len(r.Spec.Secrets) == 0 {
		return in
	}
	values, _ := i.cfg.Secrets.Open(s, r)
	if made := values[state.MadeSecret(r.Service)]; made != nil {
		in.Credential = string(made)
	}
	return in.WithSecrets(i.secretsDir(r.Key), values)
}

// readSecrets returns why an instance cannot be given its secrets.
func (i *instances) readSecrets(_ context.Context, s *state.State, r state.Instance) error {
	if len(r.Spec.Secrets) == 0 {
		return nil
	}
	if _, err := i.cfg.Secrets.Open(s, r.InstanceSpec); err != nil {
		return err
	}
	_, err := i.memory.Find()
	return err
}

// shortSecret is the length below which a value may stand in a text by chance.
const shortSecret = 4

// withoutSecrets removes secret values from a text that goes into State, which all nodes read. A failing program may print its secrets.
func (i *instances) withoutSecrets(s *state.State, r state.InstanceSpec, text string) string {
	if len(r.Spec.Secrets) == 0 || text == "" {
		return text
	}
	values, _ := i.cfg.Secrets.Open(s, r)
	return redact(text, values)
}

// redact replaces in one pass, the longest values first, because one value may be part of another or of a secret's name.
func redact(text string, values map[string][]byte) string {
	names := map[string]string{}
	for _, name := range state.SortedKeys(values) {
		if value := strings.TrimSpace(string(values[name])); len(value) >= shortSecret {
			for _, form := range state.TextForms(value) {
				names[form] = cmp.Or(names[form], name)
			}
		}
	}
	forms := state.SortedKeys(names)
	slices.SortStableFunc(forms, func(a, b string) int { return len(b) - len(a) })
	var pairs []string
	for name := range values { // a text may pass here twice, and a secret's name may contain another's value
		pairs = append(pairs, state.SecretInMessage(name), state.SecretInMessage(name))
	}
	for _, form := range forms {
		pairs = append(pairs, form, state.SecretInMessage(names[form]))
	}
	return strings.NewReplacer(pairs...).Replace(text)
}

// sweepSecrets removes the secret files of instances that no longer run.
func (i *instances) sweepSecrets(running map[string]bool) {
	dir, err := i.memory.Find()
	if err != nil {
		return // readSecrets reports this error
	}
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		if !running[filepath.Join(dir, e.Name())] {
			_ = os.RemoveAll(filepath.Join(dir, e.Name()))
		}
	}
}
