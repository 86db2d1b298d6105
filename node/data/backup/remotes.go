package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/security/trust"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/repository"
)

const (
	maxObjectLockDuration   = 366 * 24 * time.Hour // limited because an object lock can never be shortened
	minUploadBytesPerSecond = 1000
	maxLoginBytes           = 256 << 10
)

// remoteChange is a new or changed backup remote that is being validated before it is stored in State.
type remoteChange struct {
	state.Remote
	s        *state.State
	req      api.RemoteRequest
	url      remote.URL
	creds    credentials
	warnings []string
}

// Named returns the remote with the given name, or an API error if there is none.
func Named(s *state.State, name string) (state.Remote, error) {
	r, ok := s.Remotes.Get(name)
	if !ok {
		return r, &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("there is no remote %.80q", name), Hint: "See isonomia backup remote list."}
	}
	return r, nil
}

// Add tests access to a new backup remote, and adds it to the cluster.
func (m *Manager) Add(ctx context.Context, req api.RemoteRequest) (out api.RemoteChanged, err error) {
	s := m.cfg.Replica.State()
	req.ReadOnly = cmp.Or(req.ReadOnly, new(bool))
	switch {
	case !state.ValidName(req.Name): // the invalid value is not quoted, because it may be a URL with a password
		return out, &api.Error{Code: api.CodeUsage, Message: "that is not a valid name for a backup remote", Hint: "Use lower-case letters, digits and hyphens: isonomia backup remote add NAME URL"}
	case s.Remotes.Has(req.Name):
		return out, &api.Error{Code: api.CodeConflict, Message: "there is a remote " + req.Name + " already", Hint: "To change it, see isonomia backup remote set --help."}
	case s.Remotes.Len() >= state.MaxRemotes:
		return out, &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("the cluster already has %d backup remotes, which is the maximum", state.MaxRemotes)}
	case *req.ReadOnly != (req.RecoveryKey != ""):
		return out, &api.Error{Code: api.CodeUsage, Message: "--read-only and --recovery-key-file must be used together: existing backups can be decrypted only with the key of the cluster that wrote them", Hint: existingBackupsHint(req.Name)}
	}
	if err := snapshots.CheckRemoteDir(s, state.RemoteConfig{Name: req.Name, URL: req.URL}); err != nil {
		return out, &api.Error{Code: api.CodeConflict, Message: err.Error()}
	}
	c := &remoteChange{s: s, req: req, creds: credentials{Ring: repository.NewKeyRing()}}
	c.RemoteConfig = state.RemoteConfig{Name: req.Name, Keep: snapshots.DefaultBackupKeep, Since: time.Now().UTC(), KeyHolders: snapshots.KeyHolders(s.Cluster)}
	return m.applyRemoteChange(ctx, c)
}

func existingBackupsHint(name string) string {
	return fmt.Sprintf("To read a remote that has backups: isonomia backup remote add %[1]s URL --read-only --recovery-key-file FILE. "+
		"To write to it afterwards: isonomia backup remote set %[1]s --writable", name)
}

// Set changes a remote's settings. It contacts the remote only if a changed setting could fail there.
func (m *Manager) Set(ctx context.Context, req api.RemoteRequest) (out api.RemoteChanged, err error) {
	c, err := m.newRemoteChange(req)
	if err != nil {
		return out, err
	}
	return m.applyRemoteChange(ctx, c)
}

func (m *Manager) newRemoteChange(req api.RemoteRequest) (c *remoteChange, err error) {
	c = &remoteChange{s: m.cfg.Replica.State(), req: req}
	if c.Remote, err = Named(c.s, req.Name); err != nil {
		return nil, err
	}
	managers, err := m.cfg.Keys.ManagersKeys(c.s.Cluster)
	if err != nil {
		return nil, err
	}
	if c.creds, err = decryptCredentials(c.RemoteConfig, managers); err != nil && req.RecoveryKey == "" {
		return nil, &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("remote %s: %v", c.Name, err),
			Hint: "Provide the credentials and the key again with --login and --recovery-key-file FILE, or remove the remote and add one at another location."}
	}
	return c, nil
}

func (m *Manager) applyRemoteChange(ctx context.Context, c *remoteChange) (out api.RemoteChanged, err error) {
	if err := c.parseRequest(); err != nil {
		return out, err
	}
	_, err = m.managersKeyring().Ready() // check that the managers' keys are usable before anything is written to the remote
	if err == nil && c.requestsWriteAccess() {
		err = m.checkRecoveryKeySaved(c.s)
	}
	if err != nil {
		return out, err
	}
	found, err := m.tryNewSettings(ctx, c)
	if err != nil {
		return out, err
	}
	if c.Secret, err = c.creds.encrypt(c.Name, m.managersKeyring()); err != nil {
		return out, err
	}
	if out.Index, err = m.commitRemoteChange(ctx, c, found); err != nil {
		return out, err
	}
	if c.Writable() && c.url.Scheme == remote.Directory && (c.requestsWriteAccess() || c.req.URL != "") {
		if others := m.cfg.NotSharing(ctx, c.Name); len(others) > 0 {
			c.warnings = append(c.warnings, fmt.Sprintf("the managers do not share the directory %s: what the leader writes there is not visible on %s. "+
				"Backups fail while one of those nodes is the leader. Mount the same directory on all managers, or use sftp:// or s3://", c.url.Path, joinTruncated(others, maxNamesShown, ", ")))
		}
	}
	if len(found.LeftBehind) > 0 {
		c.warnings = append(c.warnings, fmt.Sprintf("%s does not contain the backups of %s", c.URL, formatSnapshotsWithAge(found.LeftBehind)))
	}
	if c.requestsWriteAccess() {
		c.warnings = slices.Concat(c.warnings, backupCoverageWarnings(c.s), c.unrecoveredWarnings(ctx))
	}
	out.Remote, out.Warnings = Describe(c.s, c.Remote), append([]string{}, c.warnings...)
	return out, nil
}

// checkRecoveryKeySaved refuses to begin backups that nobody could decrypt once the cluster is lost.
func (m *Manager) checkRecoveryKeySaved(s *state.State) error {
	if p, unsaved := health.UnsavedRecoveryKey(s); unsaved {
		return &api.Error{Code: api.CodeConflict, Message: p.Message,
			Hint: "Nothing was changed. Save a new key with isonomia recovery-key FILE, or confirm your copy with isonomia recovery-key --confirm FILE. Then repeat this command."}
	}
	_, err := m.cfg.Keys.RecoveryRecipients(s.Cluster)
	return err
}

func (c *remoteChange) requestsWriteAccess() bool { return c.req.ReadOnly != nil && !*c.req.ReadOnly }

func (c *remoteChange) parseRequest() error {
	if err := cmp.Or(c.parseURL(), c.parseLogin(), c.parseSettings()); err != nil {
		return &api.Error{Code: api.CodeUsage, Message: err.Error()}
	}
	return nil
}

func (c *remoteChange) parseURL() (err error) {
	if c.url, err = remote.ParseURL(cmp.Or(c.req.URL, c.URL)); err != nil {
		return err
	}
	if url := c.url.String(); url != c.URL { // a drill that passed at the former location says nothing about this one
		c.URL, c.Since = url, time.Now().UTC()
	}
	for name, other := range c.s.Remotes.All() {
		if name != c.Name && other.URL == c.URL {
			return fmt.Errorf("%s is remote %s already", c.URL, name)
		}
	}
	return nil
}

func (c *remoteChange) parseLogin() error {
	if c.req.Login == nil {
		return nil
	}
	var login remote.Login
	if len(c.req.Login) > maxLoginBytes || json.Unmarshal(c.req.Login, &login) != nil {
		return fmt.Errorf("the login must be a JSON object of at most %d KiB", maxLoginBytes>>10)
	}
	if before, err := remote.ParseURL(c.s.Remotes.At(c.Name).URL); err == nil && before.Host == c.url.Host && before.Endpoint == c.url.Endpoint {
		login = login.Replacing(c.creds.Login)
	}
	managers := snapshots.Managers(c.s.Cluster)
	if c.LoginCA != "" && c.LoginCA != managers && reflect.DeepEqual(login, c.creds.Login) {
		c.warnings = append(c.warnings, "the credentials are unchanged, so a removed manager node still knows them; the cluster no longer lists this as a problem")
	}
	if c.creds.Login, c.LoginCA = login, managers; c.url.Scheme == remote.Directory {
		c.LoginCA = ""
	}
	return nil
}

func (c *remoteChange) parseSettings() error {
	c.Keep, c.Lock, c.Rate = *cmp.Or(c.req.Keep, &c.Keep), *cmp.Or(c.req.Lock, &c.Lock), *cmp.Or(c.req.LimitRate, &c.Rate)
	if readOnly := c.req.ReadOnly; readOnly != nil {
		if *readOnly == c.Writable() {
			c.Since = time.Now().UTC()
		}
		if c.ReadOnly = ""; *readOnly {
			c.ReadOnly = state.ReadOnlyChosen
		}
	}
	switch {
	case c.Keep <= 0:
		return errors.New("--keep must be more than 0")
	case c.Lock < 0 || c.Lock > maxObjectLockDuration:
		return errors.New("--lock must be between 0 and 366d: nobody can delete a locked object, or shorten its lock")
	case c.Rate != 0 && c.Rate < minUploadBytesPerSecond:
		return errors.New("--limit-rate must be at least 1kB, or 0 for no limit")
	case c.req.Lock != nil && c.Lock > 0 && c.Lock < 2*snapshots.BackupEvery:
		c.warnings = append(c.warnings, "object locks are extended with each backup, and backups may be a day apart, so a lock this short can expire between two backups")
	}
	return nil
}

// tryNewSettings tests changed settings against the remote. It leaves a writer marker there only if the change is permitted.
func (m *Manager) tryNewSettings(ctx context.Context, c *remoteChange) (found remoteChangeImpact, err error) {
	if err := c.unlockWithRecoveryKey(ctx); err != nil {
		return found, c.toAPIError(err)
	}
	if err := c.forgetSystems(ctx); err != nil {
		return found, err
	}
	if err := c.probeRemote(ctx); err != nil {
		return found, c.toAPIError(err)
	}
	if found, err = c.assessImpact(ctx, m.cfg.Replica.State()); err != nil {
		return found, c.toAPIError(err)
	}
	if err := c.checkLossesAccepted(ctx, found); err != nil {
		return found, err
	}
	if err := c.claimLocation(ctx); err != nil {
		return found, c.toAPIError(err)
	}
	return found, nil
}

func (c *remoteChange) needsRemoteAccess() bool {
	return c.req.URL != "" || c.req.Login != nil || c.req.Lock != nil || c.req.RecoveryKey != "" || c.requestsWriteAccess()
}

func (c *remoteChange) probeRemote(ctx context.Context) error {
	if !c.needsRemoteAccess() || !c.Writable() {
		return nil
	}
	report, err := remote.Probe(ctx, c.url, c.creds.Login, remote.Options{Lock: c.Lock})
	c.warnings = append(c.warnings, report.Warnings...)
	return err
}

// claimLocation checks that the location holds this remote's repository, and chooses the writer name under which the cluster writes there.
func (c *remoteChange) claimLocation(ctx context.Context) error {
	if !c.needsRemoteAccess() {
		return nil
	}
	store, err := remote.Open(ctx, c.url, c.creds.Login, remote.Options{ReadOnly: !c.Writable(), RetryFor: remoteRetryDuration})
	if err != nil {
		return err
	}
	defer store.Close()
	repo, err := repository.Open(ctx, store, c.creds.Ring, repository.Options{ReadOnly: true})
	if err != nil || !c.Writable() {
		return err
	}
	last, err := lastWriterMarker(ctx, store)
	switch owned := last == writerMarkerName(c.Owner, c.s.Cluster.Epoch); {
	case err != nil:
	case owned && c.req.Login != nil && c.url.Scheme == remote.S3:
		c.Owner = nextWriterName(last, c.s.Cluster) // new credentials get a new writer marker (see checkTampering), which the remote's worker uploads
	case !owned && c.requestsWriteAccess():
		err = c.takeOverAsWriter(ctx, store, repo, last)
	}
	return err
}

func (c *remoteChange) unlockWithRecoveryKey(ctx context.Context) error {
	if c.req.RecoveryKey == "" {
		return nil
	}
	key, err := trust.ParseRecoveryKey(c.req.RecoveryKey)
	if err != nil {
		return err
	}
	r, err := Unlock(ctx, c.url, c.creds.Login, key, c.req.AllowUnsigned)
	if err != nil {
		return err
	}
	if c.creds.Ring.Repository == r.creds.Ring.Repository { // keep the known keys too, because the recovery key may unlock only older ones
		r.creds.Ring.Keys = mergeKeyLists(c.creds.Ring.Keys, r.creds.Ring.Keys)
	}
	c.creds.Ring, c.creds.Inherited, c.KeyHolders = r.creds.Ring, mergeKeyLists(c.creds.Inherited, r.ManagersKeys), ""
	return r.Close()
}

// takeOverAsWriter makes this cluster the remote's writer. last is the name of the current writer's marker object.
func (c *remoteChange) takeOverAsWriter(ctx context.Context, store remote.Store, repo *repository.Repository, last string) error {
	switch {
	case c.Revision == 0 && last != "" && !strings.Contains(last, writerMarkerClusterTag(c.s.Cluster)):
		return repository.ErrForeign // another cluster is still making its first backup on this remote
	case c.Revision > 0:
		_, skipped, err := repo.Newest(ctx)
		if slices.ContainsFunc(append(skipped, err), func(err error) bool { return errors.Is(err, repository.ErrUnknownKey) }) && c.req.RecoveryKey == "" {
			return repository.ErrUnknownKey
		}
		c.KeyHolders = "" // forces a new backup key, because the remote's former writer knows the current one
	}
	if c.url.Scheme != remote.Directory {
		c.LoginCA = cmp.Or(c.LoginCA, snapshots.Managers(c.s.Cluster))
	}
	c.Owner = nextWriterName(last, c.s.Cluster)
	return putWriterMarker(ctx, store, writerMarkerName(c.Owner, c.s.Cluster.Epoch))
}

func (c *remoteChange) toAPIError(err error) error {
	e := &api.Error{Code: api.CodeFailed, Message: fmt.Sprintf("remote %s: %v", c.Name, err)}
	switch {
	case errors.Is(err, repository.ErrForeign):
		e.Code, e.Hint = api.CodeConflict, "Choose an empty directory or prefix. "+existingBackupsHint(c.Name)
		e.Message = c.URL + " contains the backups of another cluster, or of a remote that was removed"
	case errors.Is(err, repository.ErrUnknownKey):
		e.Message, e.Hint = "remote "+c.Name+" has backups that are encrypted with a key that this cluster does not have", "Add --recovery-key-file FILE, with the key of the cluster that wrote last."
	case errors.Is(err, repository.ErrUnsigned):
		e.Hint = "If you trust everybody who could write to the remote, add --allow-unsigned."
	case c.url.Scheme == remote.Directory && !errors.Is(err, repository.ErrWrongKey):
		e.Hint = "The path refers to a directory on the leader's machine; isonomia members shows which node is the leader."
	}
	return e
}
