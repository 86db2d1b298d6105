package activate

import (
	"path/filepath"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// FilesDir returns the directory that has the Files of the instance while it runs.
func (in Instance) FilesDir() string {
	if in.SecretsDir != "" { // the files may contain secrets
		return filepath.Join(in.SecretsDir, "files")
	}
	return filepath.Join(in.RunDir, "files")
}

// WithPlaces returns the instance with paths in place of their placeholders. These are FilesDir for self.files,
// CredentialsDir for self.credentials, and the directories of the packages in Uses.
func (in Instance) WithPlaces() Instance {
	if len(in.Spec.Files)+len(in.Secrets)+len(in.Uses) == 0 {
		return in
	}
	places := []string{state.FilesPlaceholder, in.FilesDir(), state.CredentialsPlaceholder, in.CredentialsDir()}
	for service, dir := range in.Uses {
		places = append(places, state.PackagePlaceholder(service), dir)
	}
	fill := strings.NewReplacer(places...).Replace
	in.Spec = in.Spec.Filled(fill)
	if len(in.Uses) > 0 && len(in.Settings) > 0 {
		in.Settings = filledMap(in.Settings, fill)
	}
	in.Spec.Dir = fill(in.Spec.Dir)
	return in
}

// Filled returns the spec with fill applied to its command, environment, files and health command.
func (s Spec) Filled(fill func(string) string) Spec {
	s.Command, s.Env, s.Files = filledList(s.Command, fill), filledMap(s.Env, fill), filledMap(s.Files, fill)
	if h := s.Health; h != nil && len(h.Command) > 0 {
		with := *h
		with.Command = filledList(h.Command, fill)
		s.Health = &with
	}
	return s
}

func filledList(list []string, fill func(string) string) []string {
	out := make([]string, len(list))
	for i, text := range list {
		out[i] = fill(text)
	}
	return out
}

func filledMap(m map[string]string, fill func(string) string) map[string]string {
	out := make(map[string]string, len(m))
	for name, text := range m {
		out[name] = fill(text)
	}
	return out
}
