package state

import "time"

// SourceLanguage is the language in which a person wrote a model.
type SourceLanguage string

// Languages of a source.
const (
	LanguageHCL     SourceLanguage = "hcl"
	LanguageCompose SourceLanguage = "compose"
)

// SourceFormat says what a model was made from, and with which defaults. It is empty in intents from before Version 22, so
// read it with plan.FormatOf.
type SourceFormat struct {
	Language SourceLanguage `cbor:"1,keyasint,omitempty" json:"language,omitempty"`
	// FirstTranslation says that the Compose file was translated by the rules of release a471ed3.
	FirstTranslation bool `cbor:"2,keyasint,omitempty" json:"first_translation,omitempty"`
	// SecondCopy says that the project's data gets a second copy by default.
	SecondCopy bool `cbor:"3,keyasint,omitempty" json:"second_copy,omitempty"`
}

// ImageVersion tells people which container image a package is. The package itself cannot say so: its id would change, and
// deployed services would restart.
type ImageVersion struct {
	Name    string    `cbor:"1,keyasint,omitempty" json:"name,omitempty"`    // in its registry; "" for a built image or an archive
	Digest  string    `cbor:"2,keyasint,omitempty" json:"digest,omitempty"`  // of its manifest
	Version string    `cbor:"3,keyasint,omitempty" json:"version,omitempty"` // of its program, if the image declares that
	Created time.Time `cbor:"4,keyasint,omitzero" json:"created,omitzero"`
}

// SetProject replaces the Compose files of a system's newest intent. It is for an edit that leaves the model as it is, such as
// a new comment, and for the first deploy after the upgrade to Version 22. Neither needs a new generation.
type SetProject struct {
	System  string `cbor:"1,keyasint"`
	Intent  uint64 `cbor:"2,keyasint"`
	Project []byte `cbor:"3,keyasint"` // as in Source
	// Images replace those of the intent's Source.
	Images map[string]ImageVersion `cbor:"4,keyasint,omitempty"`
	// Labels replace those of the intent's Source.
	Labels map[string]string `cbor:"5,keyasint,omitempty" json:",omitempty"`
}

func (SetProject) command() {}

func (t *tx) setProject(c SetProject) Result {
	in, ok := t.s.Intent(c.System, c.Intent)
	switch {
	case t.s.Version < ProjectFilesVersion:
		return refuse(ErrInvalid, "every node must be upgraded first")
	case !ok || t.s.Systems.At(c.System).Intent != c.Intent:
		return refuse(ErrStale, "somebody else deployed meanwhile")
	case len(c.Project) > MaxProjectBytes:
		return refuse(ErrLimit, "the files of a project have at most %d KB when compressed", MaxProjectBytes>>10)
	}
	in.Source.Project = c.Project
	in.Source.Images = c.Images
	in.Source.Labels = c.Labels
	t.s.Intents = t.s.Intents.Set(SystemKey(in.System, in.Number), in)
	return Result{}
}

// withProject returns a new intent with the fields of Version 22. The generation's secrets must have been committed.
func withProject(s *State, in Intent, p Pending) Intent {
	if s.Version < ProjectFilesVersion {
		return in
	}
	in.Source.Format = p.Begin.Format
	in.Source.Project = p.Begin.Project
	in.Source.Labels = p.Begin.Labels
	in.KeepsRunning = p.Begin.KeepsRunning
	for _, part := range p.Parts {
		for key, image := range part.Images {
			if in.Source.Images == nil {
				in.Source.Images = map[string]ImageVersion{}
			}
			in.Source.Images[key] = image
		}
	}
	if in.Source.Format.Language == LanguageCompose {
		in.Secrets = presentSecretVersions(s, in.System)
	}
	return in
}
