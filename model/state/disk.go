package state

import "strings"

// AttrDiskOutlook ends the sentence "the disk ...", while that is nearly full or soon will be. Models do not see it.
const AttrDiskOutlook = "isonomia_disk"

// Beginnings of Node.Sick.
const (
	SickFull     = "disk full"
	SickFails    = "disk fails"
	SickReadOnly = "disk read-only"
)

// HasBrokenDisk reports whether the disk itself has failed, whatever was written to it.
func (n Node) HasBrokenDisk() bool {
	return strings.HasPrefix(n.Sick, SickFails) || strings.HasPrefix(n.Sick, SickReadOnly)
}
