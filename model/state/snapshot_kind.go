package state

// SnapshotKind says how a snapshot came about, and so what it may be used for. It is derived from the stored fields. A
// snapshot of any kind can be restored by its number.
type SnapshotKind string

// Kinds of snapshot.
const (
	SnapshotRegular    SnapshotKind = "regular"    // a person or a schedule asked for it
	SnapshotIncidental SnapshotKind = "incidental" // a restore, an upgrade or a move made it
	SnapshotBystander  SnapshotKind = "bystander"  // the restore of another service made it, or a shutdown
	SnapshotRoutine    SnapshotKind = "routine"    // it only brings a chain up to date
	SnapshotImported   SnapshotKind = "imported"   // it came from elsewhere, and was never the service's data
	SnapshotSalvaged   SnapshotKind = "salvaged"   // stale or damaged data, saved before they were deleted
	SnapshotDerived    SnapshotKind = "derived"    // made from a server's snapshot for one restore: to a time, or of one database
)

// SnapshotExpiry is the rule by which snapshots of a kind are dropped.
type SnapshotExpiry string

// Rules of expiry.
const (
	ExpiresNever      SnapshotExpiry = "never"      // it may have writes that nothing else has, so only a person drops it
	ExpiresByPolicy   SnapshotExpiry = "by policy"  // by keep, keep_daily ...
	ExpiresApart      SnapshotExpiry = "apart"      // likewise, but counted apart, so that it pushes out no regular one
	ExpiresSuperseded SnapshotExpiry = "superseded" // with the next snapshot of its chain, or else with the chain
	ExpiresAfterUse   SnapshotExpiry = "after use"  // once no restore needs it
)

type snapshotTraits struct {
	newest, byDefault, offsite, takeOver bool
	expiry                               SnapshotExpiry
}

// traits is the table of kinds. Apply reads newest and takeOver, so those are part of the log format.
func (k SnapshotKind) traits() snapshotTraits {
	switch k {
	case SnapshotRegular:
		return snapshotTraits{newest: true, byDefault: true, offsite: true, takeOver: true, expiry: ExpiresByPolicy}
	case SnapshotIncidental:
		return snapshotTraits{newest: true, byDefault: true, offsite: true, takeOver: true, expiry: ExpiresApart}
	case SnapshotBystander:
		return snapshotTraits{newest: true, offsite: true, takeOver: true, expiry: ExpiresApart}
	case SnapshotRoutine:
		return snapshotTraits{newest: true, byDefault: true, offsite: true, takeOver: true, expiry: ExpiresSuperseded}
	case SnapshotImported:
		return snapshotTraits{newest: true, byDefault: true, offsite: true, expiry: ExpiresByPolicy}
	case SnapshotDerived:
		return snapshotTraits{expiry: ExpiresAfterUse}
	default: // SnapshotSalvaged
		return snapshotTraits{expiry: ExpiresNever}
	}
}

// Kind returns the kind of a snapshot in the catalogue or in a backup.
func (s Snapshot) Kind() SnapshotKind {
	switch {
	case s.Stray && s.Archive.Target.IsZero():
		return SnapshotSalvaged
	case s.Stray:
		return SnapshotDerived
	case s.Of == 0:
		return SnapshotImported
	case s.Archive.Routine:
		return SnapshotRoutine
	case s.Incidental && s.Bystander:
		return SnapshotBystander
	case s.Incidental:
		return SnapshotIncidental
	}
	return SnapshotRegular
}

// CanBeNewest reports whether such a snapshot counts when the newest one is sought.
func (k SnapshotKind) CanBeNewest() bool { return k.traits().newest }

// IsStray is the opposite of CanBeNewest, by the name that people see. No policy applies to strays.
func (k SnapshotKind) IsStray() bool { return !k.CanBeNewest() }

// RestoredByDefault reports whether a restore without a number may mean such a snapshot.
func (k SnapshotKind) RestoredByDefault() bool { return k.traits().byDefault }

// GoesOffsite reports whether backups may hold such a snapshot.
func (k SnapshotKind) GoesOffsite() bool { return k.traits().offsite }

// ServesTakeOver reports whether such a snapshot has data on which the service ran. Only then may a take-over, a rollback
// or a recovery choose it.
func (k SnapshotKind) ServesTakeOver() bool { return k.traits().takeOver }

// Expiry returns the rule by which such a snapshot is dropped.
func (k SnapshotKind) Expiry() SnapshotExpiry { return k.traits().expiry }

// IsChain reports whether a snapshot is a base backup with WAL. That is its form, which several kinds may have.
func (s Snapshot) IsChain() bool { return s.Archive.Chain != "" && s.Kind().CanBeNewest() }
