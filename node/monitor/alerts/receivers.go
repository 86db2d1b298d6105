package alerts

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/monitor/notify"
	"github.com/isonomia-mesh/isonomia/node/security/keyring"
)

func encryptionPurpose(receiver string) string { return "isonomia receiver " + receiver }

// AddReceiver validates an alert receiver, encrypts its secrets and stores it. It needs the managers' encryption keys.
func (a *Alerter) AddReceiver(ctx context.Context, req api.ReceiverRequest) (api.ReceiverAdded, error) {
	added := api.ReceiverAdded{Name: req.Name}
	r := state.Receiver{Name: req.Name, Kind: state.ReceiverKind(req.Kind), Severity: cmp.Or(req.Severity, api.SeverityWarning), Systems: req.Systems,
		By: req.By, At: time.Now()}
	if r.Kind == state.ReceiverWebhook && req.Endpoint.Secret == "" {
		added.SigningKey = notify.NewSigningKey()
		req.Endpoint.Secret = added.SigningKey
	}
	if err := cmp.Or(checkReceiver(r), notify.Target{Kind: r.Kind, Endpoint: req.Endpoint, AllowRoot: a.cfg.Allowed.Now().Root}.Check()); err != nil {
		return api.ReceiverAdded{}, usageError("See isonomia alerts receiver add --help.", "%v", err)
	}
	err := a.proposeAlertSettings(ctx, func(s *state.State) (c state.ConfigureAlerts, err error) {
		if old, exists := s.Receivers.Get(r.Name); exists && (!req.Replace || old.Kind != r.Kind) {
			return c, &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("an alert receiver %s of the kind %s already exists", r.Name, old.Kind),
				Hint: "Remove it first, or give --replace and the same kind."}
		}
		r.Box, err = a.encryptEndpoint(r.Name, req.Endpoint)
		return state.ConfigureAlerts{SetReceiver: &r}, err
	})
	added.Index = a.cfg.Known().Index
	return added, err
}

func checkReceiver(r state.Receiver) error {
	if i := slices.IndexFunc(r.Systems, func(name string) bool { return !state.ValidSystem(name) }); i >= 0 {
		return fmt.Errorf("%.70q is not a valid system name", r.Systems[i])
	}
	switch {
	case !state.ValidName(r.Name):
		return fmt.Errorf("the name of an alert receiver must consist of at most %d lower-case letters, digits and inner hyphens", state.MaxNameLength)
	case !health.Severity(r.Severity).Valid():
		return fmt.Errorf("there is no severity %.40q: choose critical, warning or info", r.Severity)
	}
	return nil
}

func (a *Alerter) encryptEndpoint(name string, e api.Endpoint) ([]byte, error) {
	plain, err := json.Marshal(e)
	if err != nil {
		return nil, err
	}
	return keyring.New(a.cfg.Known, a.cfg.Keys).Seal(plain, encryptionPurpose(name))
}

func decryptEndpoint(r state.Receiver, keys keyring.Keys) ([]byte, error) {
	if plain := keys.Open(r.Box, encryptionPurpose(r.Name)); plain != nil {
		return plain, nil
	}
	return nil, fmt.Errorf("the receiver %s was encrypted with a key that is lost: add it again with --replace", r.Name)
}

// Recovered re-encrypts a backup's alert receiver from oldKeys to ring, for a new cluster. The receiver is muted, so that a trial recovery pages
// nobody and does not call the original cluster's heartbeat.
func Recovered(r state.Receiver, oldKeys keyring.Keys, ring keyring.Keyring) (state.Receiver, error) {
	plain, err := decryptEndpoint(r, oldKeys)
	if err == nil {
		r.Box, err = ring.Seal(plain, encryptionPurpose(r.Name))
	}
	r.Muted, r.Failure = true, state.ReceiverFailure{}
	return r, err
}

func (a *Alerter) sendNotification(ctx context.Context, s *state.State, r state.Receiver, n api.Notification) error {
	keys, noKeys := a.cfg.Keys(s.Cluster)
	plain, err := decryptEndpoint(r, keys)
	if err != nil {
		return cmp.Or(noKeys, err)
	}
	target := notify.Target{Kind: r.Kind, AllowRoot: a.cfg.Allowed.Now().Root}
	if err := json.Unmarshal(plain, &target.Endpoint); err != nil {
		return err
	}
	return target.Send(ctx, n)
}

// ChangeReceiver removes, mutes or unmutes an existing alert receiver.
func (a *Alerter) ChangeReceiver(ctx context.Context, c state.ConfigureAlerts) error {
	return a.proposeAlertSettings(ctx, func(s *state.State) (state.ConfigureAlerts, error) {
		return c, checkReceiverExists(s, cmp.Or(c.RemoveReceiver, c.Mute, c.Unmute))
	})
}

func checkReceiverExists(s *state.State, name string) error {
	if s.Receivers.Has(name) {
		return nil
	}
	return &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("there is no alert receiver %.70q", name), Hint: "See isonomia alerts receiver list."}
}

// Test sends a test message from this node to the receiver named only, or to all if that is empty. It needs the managers' keys, but no leader.
func (a *Alerter) Test(ctx context.Context, only string) ([]api.AlertTest, error) {
	s := a.cfg.Known()
	if err := checkReceiverExists(s, only); only != "" && err != nil {
		return nil, err
	}
	if s.Receivers.Len() == 0 {
		return nil, &api.Error{Code: api.CodeNotFound, Message: "there are no alert receivers", Hint: "See isonomia alerts receiver add --help."}
	}
	var results []api.AlertTest
	for name := range s.Receivers.All() {
		if only == "" || name == only {
			results = append(results, api.AlertTest{Receiver: name, Node: s.NodeName(a.cfg.Node)})
		}
	}
	var all sync.WaitGroup
	for i := range results {
		result := &results[i]
		switch r := s.Receivers.At(result.Receiver); {
		case only == "" && r.Muted:
			result.Skipped = "it is muted"
		case only == "" && r.Kind == state.ReceiverHeartbeat:
			result.Skipped = "a test call to a heartbeat receiver would signal that the cluster is healthy"
		default:
			all.Go(func() { result.Error = a.sendTestMessage(ctx, s, r) })
		}
	}
	all.Wait()
	return results, nil
}

// sendTestMessage returns why the test message failed, or "". A success clears the problem receiver_failing.
func (a *Alerter) sendTestMessage(ctx context.Context, s *state.State, r state.Receiver) string {
	now, id := time.Now(), newID()
	notice := health.Notice{ID: id, Receiver: r, Alerts: []state.Alert{{ID: id, Code: "test", Severity: r.Severity, Started: now, Fired: now,
		Message: "this is a test of the receiver " + r.Name + ", sent by " + s.NodeName(a.cfg.Node)}}}
	n := buildNotification(s, notice, problemCheckResult{})
	n.Test = true
	err := a.sendNotification(ctx, s, r, n)
	if e, ok := errors.AsType[*notify.Error](err); ok && e.Stderr != "" {
		return e.Reason + ": " + e.Stderr
	} else if err != nil {
		return err.Error()
	}
	if err := a.proposeAlerts(ctx, health.Alerting{State: a.cfg.Known(), Now: now}.Delivered(notice, "")); err != nil {
		a.cfg.Log.Debug("cannot record the result of a test of an alert receiver", "receiver", r.Name, "err", err)
	}
	return ""
}

func newID() string {
	const length = 10
	return strings.ToLower(rand.Text()[:length])
}
