package certificates

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"reflect"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/certs"
	"github.com/isonomia-mesh/isonomia/model/serving"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/node/security/keyring"
)

const (
	hostsPerRequest         = 32 // small enough that the largest certificates fit into one response
	fetchPrivateKeysTimeout = 10 * time.Second
)

// installedCertificates is the content of Config.File.
type installedCertificates struct {
	// Epoch and Index identify the State that these certificates come from. After a power cut, the node may start with an older State.
	Epoch uint64                         `json:"epoch"`
	Index uint64                         `json:"index"`
	Hosts map[string]routing.Certificate `json:"hosts"`

	Approved routing.ApprovedHosts `json:"approved,omitzero"`
}

// Run keeps the certificates and challenges of this node's proxy up to date until ctx ends.
func (m *Manager) Run(ctx context.Context) error {
	changed, stop := m.cfg.Replica.Watch()
	defer stop()
	pauses := wait.Backoff{First: 100 * time.Millisecond, Most: 30 * time.Second}
	var seen certificateStateInputs
	var retry, failing time.Time
	for ; ctx.Err() == nil; wait.Until(ctx, retry, changed) {
		s, began := m.cfg.Known(), time.Now()
		if stateInputsOf(s) == seen && (retry.IsZero() || began.Before(retry)) {
			continue
		}
		seen = stateInputsOf(s)
		if err := m.syncCertificates(ctx); err == nil {
			retry, failing = time.Time{}, time.Time{}
			pauses.Reset()
		} else if retry, failing = time.Now().Add(pauses.Next()), cmp.Or(failing, began); began.Sub(failing) > installWaitLimit {
			m.cfg.Emit(api.Event{Kind: api.EventCertificateFailed, Message: "this node cannot install certificates: " + err.Error()})
			failing = began.Add(time.Hour)
		}
		wait.Rest(ctx, began)
	}
	return nil
}

// syncCertificates installs what the node already has before it fetches missing keys, so that an unresponsive manager delays no challenge.
func (m *Manager) syncCertificates(ctx context.Context) error {
	lacking, err := m.installCertificates(ctx, nil)
	if len(lacking) == 0 {
		return err
	}
	fetched := map[string]routing.Certificate{}
	for hosts := range slices.Chunk(lacking, hostsPerRequest) {
		maps.Copy(fetched, m.fetchPrivateKeys(ctx, hosts))
	}
	if lacking, err = m.installCertificates(ctx, fetched); err == nil && len(lacking) > 0 {
		return fmt.Errorf("no manager has sent this node the certificate key for %s", lacking[0])
	}
	return err
}

// Install returns once this node's proxy answers the ACME challenges that State contains at the given log index.
func (m *Manager) Install(ctx context.Context, index uint64) error {
	if _, err := m.cfg.Replica.Wait(ctx, index); err != nil {
		return err
	}
	_, err := m.installCertificates(ctx, nil)
	if err == nil && !m.cfg.Listens(ctx) { // another web server may still have the port, and would answer the CA's challenge wrongly
		return errors.New("the ingress does not listen yet")
	}
	return err
}

// installCertificates saves the node's certificates and sends them to the proxy. It returns the hosts that lack their newest key, and keep the old one.
func (m *Manager) installCertificates(ctx context.Context, fetched map[string]routing.Certificate) (lacking []string, err error) {
	m.installing.Lock()
	defer m.installing.Unlock()
	if m.installed == nil {
		m.installed = m.loadInstalledCertificates()
	}
	s := m.cfg.Known()
	if s.Cluster.ID == "" || cmp.Or(cmp.Compare(s.Cluster.Epoch, m.installed.Epoch), cmp.Compare(s.Index, m.installed.Index)) < 0 {
		return nil, m.publishToProxy(ctx, m.installed, nil, nil)
	}
	next := &installedCertificates{Epoch: s.Cluster.Epoch, Index: s.Index, Hosts: map[string]routing.Certificate{}}
	var challenges []routing.Challenge
	if slices.ContainsFunc(serving.KeptHosts(s), func(k serving.Kept) bool { return s.Nodes.At(m.cfg.Node).Serves(k.System, k.Ingress) }) {
		challenges = append(challenges, routing.NodeBeacon(s, m.cfg.Node))
	}
	needs := hostsServedBy(s, m.cfg.Node)
	for _, host := range state.SortedKeys(needs) {
		c, have := s.Certificates.At(host), m.installed.Hosts[host]
		if needs[host].Approved {
			next.Approved = routing.ApprovedHosts{System: c.System, Hosts: append(next.Approved.Hosts, host)}
		}
		if needs[host].ByHTTP() {
			challenges = append(challenges, permanentProbeChallenge(s, host))
		}
		if c.Challenge.Token != "" {
			challenges = append(challenges, routing.Challenge{Token: c.Challenge.Token, Answer: c.Challenge.Answer})
		}
		if fetched[host].Chain == c.Issued.Chain {
			have = fetched[host]
		} else if have.Chain != c.Issued.Chain {
			lacking = append(lacking, host)
		}
		if have.Chain != "" {
			next.Hosts[host] = have
		}
	}
	keepUntilWildcardIsIssued(s, m.cfg.Node, m.installed.Hosts, next.Hosts)
	return lacking, errors.Join(m.saveInstalledCertificates(next), m.publishToProxy(ctx, next, challenges, lacking))
}

// keepUntilWildcardIsIssued keeps a host's certificate after a wildcard host of the same system has replaced it, until the wildcard has a certificate.
func keepUntilWildcardIsIssued(s *state.State, node string, had, next map[string]routing.Certificate) {
	needs := certs.CertificateNeeds(s)
	for host, c := range had {
		wildcard := needs[state.Wildcard(host)]
		if needs[host].Host == "" && wildcard.Host != "" && next[wildcard.Host].Chain == "" &&
			wildcard.System == s.Certificates.At(host).System && s.Nodes.At(node).Serves(wildcard.System, wildcard.Ingress) {
			next[host] = c
		}
	}
}

func (m *Manager) publishToProxy(ctx context.Context, installed *installedCertificates, challenges []routing.Challenge, lacking []string) error {
	hosts, all := installed.Hosts, &routing.Certificates{Challenges: challenges, Approved: installed.Approved}
	for _, host := range lacking {
		_, isApproved := slices.BinarySearch(installed.Approved.Hosts, host) // its visitors wait for the key, and the node's health does not depend on it
		if hosts[host].Chain == "" && !isApproved {                          // a host that still has an older certificate is not reported as lacking one
			all.Lacking = append(all.Lacking, host)
		}
	}
	for _, host := range state.SortedKeys(hosts) {
		all.Certificates = append(all.Certificates, hosts[host])
	}
	if reflect.DeepEqual(all, m.published) {
		return nil
	}
	m.published = nil
	if err := m.cfg.Publish(ctx, *all); err != nil {
		return err
	}
	m.published = all
	return nil
}

func (m *Manager) loadInstalledCertificates() *installedCertificates {
	durable.Sweep(m.cfg.File)
	var h installedCertificates
	text, err := os.ReadFile(m.cfg.File)
	if errors.Is(err, fs.ErrNotExist) {
		m.published = &routing.Certificates{} // treat the empty set as published, so that a node without an ingress never writes a certificate file
	} else if err = cmp.Or(err, json.Unmarshal(text, &h)); err != nil {
		m.cfg.Log.Warn("cannot read the saved certificates, so they are fetched again", "file", m.cfg.File, "err", err)
		return &installedCertificates{}
	}
	return &h
}

func (m *Manager) saveInstalledCertificates(next *installedCertificates) error {
	if !m.unsaved && reflect.DeepEqual(next.Approved, m.installed.Approved) && maps.EqualFunc(next.Hosts, m.installed.Hosts, func(a, b routing.Certificate) bool { return a.Chain == b.Chain }) {
		return nil
	}
	text, err := json.Marshal(next)
	if err != nil {
		return err
	}
	err = durable.WriteFile(m.cfg.File, text, 0o600)
	m.installed, m.unsaved = next, err != nil // keep the new certificates even if the write failed: a full disk must not bring the old ones back
	return err
}

// fetchPrivateKeys gets private keys from any raft server, so it needs no leader. It asks all servers at once, because some may be dead or behind.
func (m *Manager) fetchPrivateKeys(ctx context.Context, hosts []string) map[string]routing.Certificate {
	if own, err := m.KeysFor(m.cfg.Node, hosts); err == nil {
		return own
	}
	ctx, done := context.WithTimeout(ctx, fetchPrivateKeysTimeout)
	defer done()
	s, found := m.cfg.Known(), map[string]routing.Certificate{}
	for _, answer := range rpc.Each(state.SortedKeys(s.Cluster.Sealed), func(id string) (map[string]routing.Certificate, error) {
		got, err := m.cfg.AskKeys(ctx, id, hosts)
		maps.DeleteFunc(got, func(host string, c routing.Certificate) bool { return c.Chain != s.Certificates.At(host).Issued.Chain })
		if len(got) == len(hosts) {
			done()
		}
		return got, err
	}) {
		maps.Copy(found, answer.Value)
	}
	return found
}

// KeysFor returns the certificates and private keys of the given hosts, omitting hosts that node does not serve. It works only on a raft server.
func (m *Manager) KeysFor(node string, hosts []string) (map[string]routing.Certificate, error) {
	s := m.cfg.Known()
	keys, err := m.cfg.Keys(s.Cluster)
	if err != nil {
		return nil, err
	}
	served, found := hostsServedBy(s, node), map[string]routing.Certificate{}
	for _, host := range hosts[:min(len(hosts), hostsPerRequest)] {
		issued := s.Certificates.At(host).Issued
		if key := keyring.Keys(keys).Open(issued.Key, hostKeyEncryptionPurpose(host)); key != nil && served[host].Host != "" {
			found[host] = routing.Certificate{Hosts: []string{host}, Chain: issued.Chain, Key: string(key)}
		}
	}
	return found, nil
}

// hostsServedBy returns the HTTPS hosts of a node. It omits a host that has moved to another system, until the leader has updated the host's record.
func hostsServedBy(s *state.State, node string) map[string]certs.CertificateNeed {
	needs := certs.CertificateNeeds(s)
	n, member := s.Nodes.Get(node)
	maps.DeleteFunc(needs, func(host string, need certs.CertificateNeed) bool {
		return !member || n.Left || !n.Serves(need.System, need.Ingress) || s.Certificates.At(host).System != need.System
	})
	return needs
}

// Calls between nodes about certificates.
var (
	CallChallenges = rpc.Call[uint64, struct{}]{Pattern: "POST /challenges", From: rpc.Managers, Idempotent: true}
	CallKeys       = rpc.Call[[]string, map[string]routing.Certificate]{Pattern: "POST /certificate-keys", From: rpc.Concerned, Idempotent: true}
)
