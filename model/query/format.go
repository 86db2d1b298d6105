package query

import (
	"bytes"
	"maps"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Up to release cb9a0d2, the facts of a state.SourceFormat were stored as comments at the top of the model.
const (
	secondTranslationComment = "# translation 2"
	traefikLabelsComment     = "# Traefik's labels apply by default"
)

// FormatOf returns whether a stored model was written in HCL or translated from Compose, and how. It completes what an earlier release left out of
// source.Format.
func FormatOf(source state.Source) state.SourceFormat {
	if !IsComposeProject(source) {
		return state.SourceFormat{Language: state.LanguageHCL}
	}
	if source.Format.TraefikLabels != "" {
		return source.Format
	}
	comments, _ := splitLeadingComments(source)
	format := state.SourceFormat{Language: state.LanguageCompose, FirstTranslation: !slices.Contains(comments, secondTranslationComment), TraefikLabels: state.TraefikLabelsIgnored}
	if slices.Contains(comments, traefikLabelsComment) {
		format.TraefikLabels = state.TraefikLabelsApply
	}
	return format
}

// HasOldLabelRules reports whether release cb9a0d2 or an earlier one translated a model from a Compose project. Later ones record this field.
func HasOldLabelRules(source state.Source) bool {
	return IsComposeProject(source) && source.Format.TraefikLabels == ""
}

func splitLeadingComments(source state.Source) (comments []string, model []byte) {
	for model = source.Files[config.ComposeModelFile]; bytes.HasPrefix(model, []byte("#")); {
		var line []byte
		line, model, _ = bytes.Cut(model, []byte("\n"))
		comments = append(comments, string(line))
	}
	return comments, model
}

// IsComposeProject reports whether a model was translated from a Compose project.
func IsComposeProject(source state.Source) bool {
	return config.LanguageOf(source) == state.LanguageCompose
}

// RunsComposeProject reports whether the last model of a system was translated from a Compose project.
func RunsComposeProject(s *state.State, system string) bool {
	in, _ := LastModel(s, system)
	return IsComposeProject(in.Source)
}

// LastModel returns the deployment (intent) whose model a system runs or is about to run. For an undeployed system, that is the model which it ran
// last. A deployment that was rolled back counts only if no other model is stored.
func LastModel(s *state.State, system string) (last state.Intent, found bool) {
	for number := s.Systems.At(system).Intent; number > 0; number-- {
		in, kept := s.Intent(system, number)
		switch {
		case !kept:
			return last, found
		case len(in.Source.Files) == 0:
		case in.Outcome != state.RolledBack && in.Outcome != state.Aborted:
			return in, true
		case !found:
			last, found = in, true
		}
	}
	return last, found
}

// HasNothingToGoBackTo reports whether a rollback would stop the whole system, because its last successful deployment has no model.
func HasNothingToGoBackTo(s *state.State, system string) bool {
	settled, _ := s.Intent(system, s.SettledUpdate(system))
	return len(settled.Source.Files) == 0
}

// IsSameTranslation reports whether two Compose projects were translated into the same model, apart from the comments of earlier releases.
func IsSameTranslation(a, b state.Source) bool {
	withoutComments := func(source state.Source) map[string][]byte {
		files := maps.Clone(source.Files)
		_, files[config.ComposeModelFile] = splitLeadingComments(source)
		return files
	}
	return IsComposeProject(a) && IsComposeProject(b) && maps.EqualFunc(withoutComments(a), withoutComments(b), bytes.Equal)
}
