package config

import "github.com/isonomia-mesh/isonomia/model/state"

// ComposeModelFile is the file of a model that was translated from a Compose project.
const ComposeModelFile = "compose.hcl"

// LanguageOf returns the language in which the user described a system. Before State version 22, only the name of the model's file recorded it.
func LanguageOf(source state.Source) state.SourceLanguage {
	if source.Format.Language != "" {
		return source.Format.Language
	}
	if _, isTranslated := source.Files[ComposeModelFile]; isTranslated {
		return state.LanguageCompose
	}
	return state.LanguageHCL
}

// IsCompose reports whether the model was translated from a Compose project.
func (m *Model) IsCompose() bool { return m.Language == state.LanguageCompose }

// FollowsDocker reports whether Docker's rules for starting and stopping apply to a service, which may be nil.
func (m *Model) FollowsDocker(s *Service) bool { return m.IsCompose() && s != nil && s.HasImage() }
