package volumes

const (
	// IDs is how many user ids, and group ids, a container has.
	IDs = 1 << 16
	// DiskBase is what a volume stores for id 0 of any container. systemd reserves this "foreign" range for that purpose.
	DiskBase = 0x7FFE0000
	// Unowned is the id of imported files that go to the volume's first writer.
	Unowned = DiskBase - 1

	nobody = 65534
)

// ImportedIDs maps the owners in an imported archive to the ids that a volume stores.
type ImportedIDs struct{}

// OfTop returns the owner of the volume's top directory if the archive has no entry for it. Unowned lets the first writer create files there.
func (ImportedIDs) OfTop() uint32 { return Unowned }

// Stored returns what a volume stores for an id. That is never an id of the machine.
func (ImportedIDs) Stored(id uint32) uint32 {
	switch {
	case id < IDs:
		return DiskBase + id
	case id >= Unowned && id < DiskBase+IDs: // as in the export of a snapshot
		return id
	}
	return DiskBase + nobody
}
