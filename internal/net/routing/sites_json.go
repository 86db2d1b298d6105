package routing

import (
	"encoding/json"
	"slices"
)

// A proxy of an earlier release runs until its keeper is upgraded, and ignores fields that it does not know. Where that would let
// a stranger in, the paths are stored under a key that it does not know either, and it answers with 404.

type (
	siteFields Site // without its methods
	storedSite struct {
		siteFields
		Guarded []Path `json:"guarded_paths,omitempty"`
	}
)

// MarshalJSON implements json.Marshaler.
func (s Site) MarshalJSON() ([]byte, error) {
	stored := storedSite{siteFields: siteFields(s)}
	if len(s.AuthHeaders) > 0 || slices.ContainsFunc(s.Paths, func(p Path) bool { return p.Auth != nil || p.Exact || len(p.RequestHeaders) > 0 }) {
		stored.Paths, stored.Guarded = nil, s.Paths
	}
	return json.Marshal(stored)
}

// UnmarshalJSON implements json.Unmarshaler.
func (s *Site) UnmarshalJSON(text []byte) error {
	var stored storedSite
	err := json.Unmarshal(text, &stored)
	*s = Site(stored.siteFields)
	s.Paths = append(s.Paths, stored.Guarded...)
	return err
}
