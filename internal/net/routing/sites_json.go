package routing

import (
	"encoding/json"
	"slices"
)

// A proxy of an earlier release keeps running until its keeper is upgraded, and ignores unknown fields. Where that would bypass access control, the
// paths are stored under the key Guarded, which it does not know either, so it answers with 404.

type (
	siteFields Site // Site without its JSON methods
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
