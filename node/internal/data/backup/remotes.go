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

	"github.com/isonomia-mesh/isonomia/internal/backup/remote"
	"github.com/isonomia-mesh/isonomia/internal/backup/repository"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/trust"
)

const (
	longestLock = 366 * 24 * time.Hour // nobody can shorten a lock
	lowestRate  = 1000
	maxLogin    = 256 << 10
)

// change is a remote on its way into State.
type change struct {
	state.Remote
	s        *state.State
	req      api.RemoteRequest
	url      remote.URL
	creds    credentials
	warnings []string
}

// Named returns a remote, or an error for the person who named it.
func Named(s *state.State, name string) (state.Remote, error) {
	r, ok := s.Remotes.Get(name)
	if !ok {
		return r, &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("there is no remote %.80q", name), Hint: "See isonomia backup remote list."}
	}
	return r, nil
}

// Add probes a remote and adds it.
func (m *Manager) Add(ctx context.Context, req api.RemoteRequest) (out api.RemoteChanged, err error) {
	s := m.cfg.Replica.State()
	req.ReadOnly = cmp.Or(req.ReadOnly, new(bool))
	switch {
	case s.Version < state.RemotesVersion:
		return out, &api.Error{Code: api.CodeConflict, Message: "a node of the cluster runs an older release that does not support backup remotes", Hint: "Upgrade every node first; isonomia members shows their versions."}
	case !state.ValidName(req.Name): // it may be a URL with a password
		return out, &api.Error{Code: api.CodeUsage, Message: "that is not a valid name for a backup remote", Hint: "Use lower-case letters, digits and hyphens: isonomia backup remote add NAME URL"}
	case s.Remotes.Has(req.Name):
		return out, &api.Error{Code: api.CodeConflict, Message: "there is a remote " + req.Name + " already", Hint: "To change it, see isonomia backup remote set --help."}
	case s.Remotes.Len() >= state.MaxRemotes:
		return out, &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("the cluster already has %d backup remotes, which is the maximum", state.MaxRemotes)}
	case *req.ReadOnly != (req.RecoveryKey != ""):
		return out, &api.Error{Code: api.CodeUsage, Message: "--read-only and --recovery-key-file must be used together: existing backups can be decrypted only with the key of the cluster that wrote them", Hint: adoptHint(req.Name)}
	}
	c := &change{s: s, req: req, creds: credentials{Ring: repository.NewKeyRing()}}
	c.RemoteConfig = state.RemoteConfig{Name: req.Name, Keep: plan.DefaultBackupKeep, Since: time.Now().UTC(), KeyHolders: plan.KeyHolders(s.Cluster)}
	return m.store(ctx, c)
}

func adoptHint(name string) string {
	return fmt.Sprintf("To read a remote that has backups: isonomia backup remote add %[1]s URL --read-only --recovery-key-file FILE. "+
		"To write to it afterwards: isonomia backup remote set %[1]s --writable", name)
}

// Set changes a remote. It contacts the remote only for what could fail there.
func (m *Manager) Set(ctx context.Context, req api.RemoteRequest) (out api.RemoteChanged, err error) {
	c, err := m.changeOf(req)
	if err != nil {
		return out, err
	}
	return m.store(ctx, c)
}

func (m *Manager) changeOf(req api.RemoteRequest) (c *change, err error) {
	c = &change{s: m.cfg.Replica.State(), req: req}
	if c.Remote, err = Named(c.s, req.Name); err != nil {
		return nil, err
	}
	managers, err := m.cfg.Keys.ManagersKeys(c.s.Cluster)
	if err != nil {
		return nil, err
	}
	if c.creds, err = openCredentials(c.RemoteConfig, managers); err != nil && req.RecoveryKey == "" {
		return nil, &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("remote %s: %v", c.Name, err),
			Hint: "Provide the credentials and the key again with --login and --recovery-key-file FILE, or remove the remote and add one at another location."}
	}
	return c, nil
}

func (m *Manager) store(ctx context.Context, c *change) (out api.RemoteChanged, err error) {
	if err := c.read(); err != nil {
		return out, err
	}
	_, err = m.keyring().Ready() // before anything is written to the remote
	if err == nil && c.takesOver() {
		_, err = m.cfg.Keys.RecoveryRecipients(c.s.Cluster)
	}
	if err != nil {
		return out, err
	}
	found, err := m.try(ctx, c)
	if err != nil {
		return out, err
	}
	if c.Secret, err = c.creds.seal(c.Name, m.keyring()); err != nil {
		return out, err
	}
	if out.Index, err = m.commit(ctx, c, found); err != nil {
		return out, err
	}
	if c.Writable() && c.url.Scheme == remote.Directory && (c.takesOver() || c.req.URL != "") {
		if others := m.cfg.NotSharing(ctx, c.Name); len(others) > 0 {
			c.warnings = append(c.warnings, fmt.Sprintf("the managers do not share the directory %s: what the leader writes there is not visible on %s. "+
				"Backups fail while one of those nodes is the leader. Mount the same directory on all managers, or use sftp:// or s3://", c.url.Path, some(others, shownNames, ", ")))
		}
	}
	if len(found.LeftBehind) > 0 {
		c.warnings = append(c.warnings, fmt.Sprintf("%s does not contain the backups of %s", c.URL, withAges(found.LeftBehind)))
	}
	if c.takesOver() {
		c.warnings = append(c.warnings, consequences(c.s)...)
	}
	out.Remote, out.Warnings = Describe(c.Remote), append([]string{}, c.warnings...)
	return out, nil
}

func (c *change) takesOver() bool { return c.req.ReadOnly != nil && !*c.req.ReadOnly }

func (c *change) read() error {
	if err := cmp.Or(c.readPlace(), c.readLogin(), c.readSettings()); err != nil {
		return &api.Error{Code: api.CodeUsage, Message: err.Error()}
	}
	return nil
}

func (c *change) readPlace() (err error) {
	if c.url, err = remote.ParseURL(cmp.Or(c.req.URL, c.URL)); err != nil {
		return err
	}
	c.URL = c.url.String()
	for name, other := range c.s.Remotes.All() {
		if name != c.Name && other.URL == c.URL {
			return fmt.Errorf("%s is remote %s already", c.URL, name)
		}
	}
	return nil
}

func (c *change) readLogin() error {
	if c.req.Login == nil {
		return nil
	}
	var login remote.Login
	if len(c.req.Login) > maxLogin || json.Unmarshal(c.req.Login, &login) != nil {
		return fmt.Errorf("the login must be a JSON object of at most %d KiB", maxLogin>>10)
	}
	if before, err := remote.ParseURL(c.s.Remotes.At(c.Name).URL); err == nil && before.Host == c.url.Host && before.Endpoint == c.url.Endpoint {
		login = login.Replacing(c.creds.Login)
	}
	managers := plan.Managers(c.s.Cluster)
	if c.LoginCA != "" && c.LoginCA != managers && reflect.DeepEqual(login, c.creds.Login) {
		c.warnings = append(c.warnings, "the credentials are unchanged, so a removed manager node still knows them; the cluster no longer lists this as a problem")
	}
	if c.creds.Login, c.LoginCA = login, managers; c.url.Scheme == remote.Directory {
		c.LoginCA = ""
	}
	return nil
}

func (c *change) readSettings() error {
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
	case c.Lock < 0 || c.Lock > longestLock:
		return errors.New("--lock must be between 0 and 366d: nobody can delete a locked object, or shorten its lock")
	case c.Rate != 0 && c.Rate < lowestRate:
		return errors.New("--limit-rate must be at least 1kB, or 0 for no limit")
	case c.req.Lock != nil && c.Lock > 0 && c.Lock < 2*plan.BackupEvery:
		c.warnings = append(c.warnings, "object locks are extended with each backup, and backups may be a day apart, so a lock this short can expire between two backups")
	}
	return nil
}

// try tests the new settings on the remote. Only a change that is permitted leaves a marker there.
func (m *Manager) try(ctx context.Context, c *change) (found survey, err error) {
	if err := c.unlock(ctx); err != nil {
		return found, c.explain(err)
	}
	if err := c.probe(ctx); err != nil {
		return found, c.explain(err)
	}
	if found, err = c.survey(ctx, m.cfg.Replica.State()); err != nil {
		return found, c.explain(err)
	}
	if err := c.permit(ctx, found); err != nil {
		return found, err
	}
	if err := c.settleOwner(ctx); err != nil {
		return found, c.explain(err)
	}
	return found, nil
}

func (c *change) needsContact() bool {
	return c.req.URL != "" || c.req.Login != nil || c.req.Lock != nil || c.req.RecoveryKey != "" || c.takesOver()
}

func (c *change) probe(ctx context.Context) error {
	if !c.needsContact() || !c.Writable() {
		return nil
	}
	report, err := remote.Probe(ctx, c.url, c.creds.Login, remote.Options{Lock: c.Lock})
	c.warnings = append(c.warnings, report.Warnings...)
	return err
}

// settleOwner makes sure that the place is this remote's, and chooses the name under which the cluster writes there.
func (c *change) settleOwner(ctx context.Context) error {
	if !c.needsContact() {
		return nil
	}
	store, err := remote.Open(ctx, c.url, c.creds.Login, remote.Options{ReadOnly: !c.Writable(), RetryFor: retryFor})
	if err != nil {
		return err
	}
	defer store.Close()
	repo, err := repository.Open(ctx, store, c.creds.Ring, repository.Options{ReadOnly: true})
	if err != nil || !c.Writable() {
		return err
	}
	last, err := lastMarker(ctx, store)
	switch owned := last == marker(c.Owner, c.s.Cluster.Epoch); {
	case err != nil:
	case owned && c.req.Login != nil && c.url.Scheme == remote.S3:
		c.Owner = nextOwner(last, c.s.Cluster) // see tampering; the worker puts the marker
	case !owned && c.takesOver():
		err = c.takeOver(ctx, store, repo, last)
	}
	return err
}

func (c *change) unlock(ctx context.Context) error {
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
	if c.creds.Ring.Repository == r.creds.Ring.Repository { // the key may be an older one
		r.creds.Ring.Keys = joinKeys(c.creds.Ring.Keys, r.creds.Ring.Keys)
	}
	c.creds.Ring, c.creds.Inherited, c.KeyHolders = r.creds.Ring, joinKeys(c.creds.Inherited, r.ManagersKeys), ""
	return r.Close()
}

// takeOver makes this cluster the writer, after the one with the marker last.
func (c *change) takeOver(ctx context.Context, store remote.Store, repo *repository.Repository, last string) error {
	switch {
	case c.Revision == 0 && last != "" && !strings.Contains(last, clusterTag(c.s.Cluster)):
		return repository.ErrForeign // whose first backup is under way
	case c.Revision > 0:
		_, skipped, err := repo.Newest(ctx)
		if slices.ContainsFunc(append(skipped, err), func(err error) bool { return errors.Is(err, repository.ErrUnknownKey) }) && c.req.RecoveryKey == "" {
			return repository.ErrUnknownKey
		}
		c.KeyHolders = "" // the former writer knows the key
	}
	if c.url.Scheme != remote.Directory {
		c.LoginCA = cmp.Or(c.LoginCA, plan.Managers(c.s.Cluster))
	}
	c.Owner = nextOwner(last, c.s.Cluster)
	return putMarker(ctx, store, marker(c.Owner, c.s.Cluster.Epoch))
}

func (c *change) explain(err error) error {
	e := &api.Error{Code: api.CodeFailed, Message: fmt.Sprintf("remote %s: %v", c.Name, err)}
	switch {
	case errors.Is(err, repository.ErrForeign):
		e.Code, e.Hint = api.CodeConflict, "Choose an empty directory or prefix. "+adoptHint(c.Name)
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
