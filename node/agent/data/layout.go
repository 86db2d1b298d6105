package data

import (
	"maps"
	"strconv"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// The snapshot of a host path has facts about how the path was laid out, because its tree does not show that.
const (
	factFile        = "file"   // the path was a single file, with this name
	factMountPrefix = "mount." // followed by the quoted path of a mount point below the path
)

// withLayoutFacts returns a payload's facts, and for a host path also those about its layout.
func withLayoutFacts(p activate.Payload, info snapshotstore.StateInfo) map[string]string {
	if !p.HostPath {
		return p.Facts
	}
	facts := map[string]string{}
	maps.Copy(facts, p.Facts)
	if info.File != "" {
		facts[factFile] = info.File
	}
	for _, mount := range info.Mounts {
		facts[factMountPrefix+strconv.Quote(mount)] = "yes"
	}
	return facts
}
