package state

import "strings"

// AttrDiskOutlook is the node attribute that is set while the disk is, or soon will be, nearly full. Its value completes the sentence "the disk ...".
// It is hidden from models.
const AttrDiskOutlook = "isonomia_disk"

// Prefixes of Node.Sick, the message that says why a node is unhealthy.
const (
	SickFull     = "disk full"
	SickFails    = "disk fails"
	SickReadOnly = "disk read-only"
)

// HasBrokenDisk reports whether the node's disk returns errors or is read-only. A disk that is merely full is not broken.
func (n Node) HasBrokenDisk() bool {
	return strings.HasPrefix(n.Sick, SickFails) || strings.HasPrefix(n.Sick, SickReadOnly)
}

// IsDiskFull reports whether a value of Node.Sick says that the disk is full.
func IsDiskFull(sick string) bool { return strings.HasPrefix(sick, SickFull) }

// SickLogFull ends the message of a full disk if not even the cluster's log can be written to it.
const SickLogFull = ", with no room for the cluster's log"

// MayMissChanges reports whether the node's disk may keep it from seeing a new State, and so from reporting that it cannot follow.
func (n Node) MayMissChanges() bool {
	return n.Sick != "" && (!IsDiskFull(n.Sick) || strings.HasSuffix(n.Sick, SickLogFull))
}
