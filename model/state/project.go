package state

import (
	"cmp"
	"time"
)

// SourceLanguage is the language in which the user described a system: HCL or Compose.
type SourceLanguage string

// The languages in which a user can describe a system.
const (
	LanguageHCL     SourceLanguage = "hcl"
	LanguageCompose SourceLanguage = "compose"
)

// SourceFormat records a model's source language and the defaults that applied. It is empty in intents from before Version 22, so read it with
// query.FormatOf.
type SourceFormat struct {
	Language SourceLanguage `cbor:"1,keyasint,omitempty" json:"language,omitempty"`
	// FirstTranslation says that some services were translated by the rules of release a471ed3, which shared no network with other projects.
	FirstTranslation bool `cbor:"2,keyasint,omitempty" json:"first_translation,omitempty"`
	// SecondCopy was stored by release cb9a0d2. Nothing reads it, because every project now gets a second copy of its data by default.
	SecondCopy bool `cbor:"3,keyasint,omitempty" json:"second_copy,omitempty"`
	// TraefikLabels is empty before Version 25.
	TraefikLabels TraefikLabels `cbor:"4,keyasint,omitempty" json:"traefik_labels,omitempty"`
}

// TraefikLabels says whether the Traefik labels of a Compose project become ingresses if its files do not say.
type TraefikLabels string

// The values of TraefikLabels.
const (
	TraefikLabelsApply   TraefikLabels = "apply"
	TraefikLabelsIgnored TraefikLabels = "ignored"
)

// ImageVersion tells users which container image a package came from. It is stored outside the package, because adding it would change the package's
// id and restart deployed services.
type ImageVersion struct {
	Name    string    `cbor:"1,keyasint,omitempty" json:"name,omitempty"`    // the image's name in its registry; empty for a built image or an archive
	Digest  string    `cbor:"2,keyasint,omitempty" json:"digest,omitempty"`  // digest of the image manifest
	Version string    `cbor:"3,keyasint,omitempty" json:"version,omitempty"` // version of the program in the image, if the image declares one
	Created time.Time `cbor:"4,keyasint,omitzero" json:"created,omitzero"`
	// InsecureRegistry says that the deployer allowed plain HTTP for the image's registry. Since Version 25.
	InsecureRegistry bool `cbor:"5,keyasint,omitempty" json:"insecure_registry,omitempty"`
}

// SetProject replaces the stored Compose files of a system's newest deployment (intent), without a new generation. It is used for an edit that leaves
// the model unchanged, such as a new comment, and for the first deploy after the upgrade to Version 22.
type SetProject struct {
	System  string `cbor:"1,keyasint"`
	Intent  uint64 `cbor:"2,keyasint"`
	Project []byte `cbor:"3,keyasint"` // the compressed Compose files, in the same format as Source.Project
	// Images replaces the image versions (Source.Images) that are stored with the deployment.
	Images map[string]ImageVersion `cbor:"4,keyasint,omitempty"`
	// Labels replaces the labels (Source.Labels) that are stored with the deployment.
	Labels map[string]string `cbor:"5,keyasint,omitempty" json:",omitempty"`
	// Format replaces Source.Format, unless it is empty. Since Version 25.
	Format SourceFormat `cbor:"6,keyasint,omitzero" json:",omitzero"`
	// VolumeNames replaces Source.VolumeNames. Since Version 25.
	VolumeNames VolumeNames `cbor:"7,keyasint,omitempty" json:",omitempty"`
	// Declared replaces Source.Declared. Since Version 26.
	Declared []string `cbor:"10,keyasint,omitempty" json:",omitempty"`
}

func (SetProject) command() {}

func (t *tx) setComposeProjectFiles(c SetProject) Result {
	in, ok := t.s.Intent(c.System, c.Intent)
	switch {
	case t.s.Version < sixthRelease:
		return refuse(ErrInvalid, "every node must be upgraded first")
	case !ok || t.s.Systems.At(c.System).Intent != c.Intent:
		return refuse(ErrStale, "somebody else deployed meanwhile")
	case len(c.Project) > MaxProjectBytes:
		return refuse(ErrLimit, "the files of a project have at most %d KB when compressed", MaxProjectBytes>>10)
	}
	if why := volumeNameTaken(t.s, c.System, c.VolumeNames); why != "" {
		return refuse(ErrStale, "%s", why)
	}
	in.Source.Project = c.Project
	in.Source.VolumeNames, in.Source.Declared = c.VolumeNames, c.Declared
	in.Source.Images = c.Images
	in.Source.Labels = c.Labels
	in.Source.Format = cmp.Or(c.Format, in.Source.Format)
	t.s.Intents = t.s.Intents.Set(SystemKey(in.System, in.Number), in)
	recordFiles(t.s, in)
	return Result{}
}

// withComposeProjectFields returns the new intent with the Compose fields of Version 22 set. The generation's secrets must be committed first.
func withComposeProjectFields(s *State, in Intent, p Pending) Intent {
	if s.Version < sixthRelease {
		return in
	}
	in.Source.Format = p.Begin.Format
	in.Source.Project = p.Begin.Project
	in.Source.Labels = p.Begin.Labels
	in.Source.VolumeNames, in.Source.Declared = p.Begin.VolumeNames, p.Begin.Declared
	in.KeepsRunning, in.AcceptsExits = p.Begin.KeepsRunning, p.Begin.AcceptsExits
	for _, part := range p.Parts {
		for key, image := range part.Images {
			if in.Source.Images == nil {
				in.Source.Images = map[string]ImageVersion{}
			}
			in.Source.Images[key] = image
		}
	}
	if in.Source.Format.Language == LanguageCompose {
		in.Secrets = currentSecretVersions(s, in.System)
	}
	return in
}
