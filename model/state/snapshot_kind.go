package state

// SnapshotKind says why a snapshot was taken, which decides what it may be used for. It is derived from the stored fields. A snapshot of any kind can
// be restored by its number.
type SnapshotKind string

// The kinds of snapshot, by the reason for which they were taken.
const (
	SnapshotRegular    SnapshotKind = "regular"    // requested by a user or a schedule
	SnapshotIncidental SnapshotKind = "incidental" // taken as part of a restore, an upgrade or a move
	SnapshotBystander  SnapshotKind = "bystander"  // taken during the restore of another service, or at a shutdown
	SnapshotRoutine    SnapshotKind = "routine"    // only adds the latest WAL to a base backup
	SnapshotImported   SnapshotKind = "imported"   // imported from elsewhere; the service never ran on this data
	SnapshotSalvaged   SnapshotKind = "salvaged"   // outdated or damaged data, saved before it was deleted
	SnapshotDerived    SnapshotKind = "derived"    // derived from a server's snapshot to restore a point in time or a single database
)

// SnapshotExpiry is the retention rule for one kind of snapshot.
type SnapshotExpiry string

// The rules by which a kind of snapshot is deleted.
const (
	ExpiresNever      SnapshotExpiry = "never"      // the snapshot may contain writes that exist nowhere else, so only a user deletes it
	ExpiresByPolicy   SnapshotExpiry = "by policy"  // deleted according to keep, keep_daily and the other retention settings
	ExpiresApart      SnapshotExpiry = "apart"      // like ExpiresByPolicy, but counted separately, so it displaces no regular snapshot
	ExpiresSuperseded SnapshotExpiry = "superseded" // deleted when the next snapshot of its WAL chain is taken, or else with the chain
	ExpiresAfterUse   SnapshotExpiry = "after use"  // the snapshot is deleted once no restore needs it
)

type snapshotKindRules struct {
	newest, byDefault, offsite, takeOver bool
	expiry                               SnapshotExpiry
}

// allowedUsesAndExpiry returns what snapshots of this kind may be used for. Apply reads newest and takeOver, so those are part of the log format.
func (k SnapshotKind) allowedUsesAndExpiry() snapshotKindRules {
	switch k {
	case SnapshotRegular:
		return snapshotKindRules{newest: true, byDefault: true, offsite: true, takeOver: true, expiry: ExpiresByPolicy}
	case SnapshotIncidental:
		return snapshotKindRules{newest: true, byDefault: true, offsite: true, takeOver: true, expiry: ExpiresApart}
	case SnapshotBystander:
		return snapshotKindRules{newest: true, offsite: true, takeOver: true, expiry: ExpiresApart}
	case SnapshotRoutine:
		return snapshotKindRules{newest: true, byDefault: true, offsite: true, takeOver: true, expiry: ExpiresSuperseded}
	case SnapshotImported:
		return snapshotKindRules{newest: true, byDefault: true, offsite: true, expiry: ExpiresByPolicy}
	case SnapshotDerived:
		return snapshotKindRules{expiry: ExpiresAfterUse}
	default: // the remaining kind, SnapshotSalvaged
		return snapshotKindRules{expiry: ExpiresNever}
	}
}

// Kind derives the snapshot's SnapshotKind from its stored fields.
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

// CanBeNewest reports whether snapshots of this kind are considered when looking for a service's newest snapshot.
func (k SnapshotKind) CanBeNewest() bool { return k.allowedUsesAndExpiry().newest }

// IsStray reports whether snapshots of this kind are never restored automatically (the opposite of CanBeNewest). Retention policies ignore them.
func (k SnapshotKind) IsStray() bool { return !k.CanBeNewest() }

// RestoredByDefault reports whether a restore without a snapshot number may choose a snapshot of this kind.
func (k SnapshotKind) RestoredByDefault() bool { return k.allowedUsesAndExpiry().byDefault }

// GoesOffsite reports whether backups may include snapshots of this kind.
func (k SnapshotKind) GoesOffsite() bool { return k.allowedUsesAndExpiry().offsite }

// ServesTakeOver reports whether snapshots of this kind hold data that the service ran on. Only those are used in a failover, rollback or recovery.
func (k SnapshotKind) ServesTakeOver() bool { return k.allowedUsesAndExpiry().takeOver }

// Expiry returns the retention rule for snapshots of this kind.
func (k SnapshotKind) Expiry() SnapshotExpiry { return k.allowedUsesAndExpiry().expiry }

// IsChain reports whether a snapshot is a PostgreSQL base backup with WAL. Snapshots of several kinds can have this format.
func (s Snapshot) IsChain() bool { return s.Archive.Chain != "" && s.Kind().CanBeNewest() }
