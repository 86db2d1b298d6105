package secrets

import "github.com/isonomia-mesh/isonomia/model/state"

// IngressValue returns the newest value of an ingress's secret that this node can read, or nil.
func (v *Vault) IngressValue(s *state.State, system, name string) []byte {
	version, _ := s.IngressSecret(system, name, v.cfg.Identity.ID)
	value, _ := v.own(system, name, version)
	return value
}
