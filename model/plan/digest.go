package plan

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// DigestInstances returns the digest of a manifest: of its instances, their start order and its reservations.
func DigestInstances(instances []state.InstanceSpec, reserved []state.Reservation) string {
	h := sha256.New()
	enc := json.NewEncoder(h)
	for _, r := range instances {
		parts := []any{r.Key, r.After}
		if r.Halted != "" {
			parts = append(parts, "halted")
		}
		if r.OnDemand != nil {
			parts = append(parts, r.OnDemand)
		}
		if len(r.StartIfUnready) > 0 {
			parts = append(parts, r.StartIfUnready)
		}
		if r.Network != nil {
			parts = append(parts, r.Network)
		}
		if mayHaveReloadedSettings(r) {
			parts = append(parts, instanceID(r))
		}
		_ = enc.Encode(parts) // writing to a hash does not fail
	}
	keys := make([]string, len(reserved))
	for i, r := range reserved {
		keys[i] = r.Key() + "=" + r.NumberKey()
	}
	slices.Sort(keys)
	_ = enc.Encode(keys)
	return hex.EncodeToString(h.Sum(nil)[:16])
}
