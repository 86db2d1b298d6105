package plan

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// keyRule is in every key. A test builds a release with another one, and upgrades a cluster to it.
var keyRule string

// instanceID names an instance by everything that makes it this instance: what runs, where, with which addresses and ports, and
// its dependencies. A changed dependency therefore changes its dependents' ids, and nothing else's. Fields that say how it is
// treated, and not what it is, are emptied below.
//
// A field that is empty is not in it either, so that one that a later release adds changes nothing until somebody asks for it.
// Where that release fills the field unasked, the value that means "as before" is to be emptied here.
func instanceID(r state.InstanceSpec) string {
	r.Key, r.After, r.Copies, r.Update, r.Halted, r.OnDemand, r.Requires, r.Guest = "", nil, "", nil, "", nil, nil, ""
	r.Args = nil
	b, err := json.Marshal(r) // struct fields in order, map keys sorted: one encoding for one value
	if err != nil {
		panic("model: instance spec does not encode: " + err.Error()) // it holds only strings, numbers and maps of them
	}
	sum := sha256.Sum256(append(b, keyRule...))
	return hex.EncodeToString(sum[:12])
}
