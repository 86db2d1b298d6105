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

	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/internal/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/serving"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/internal/keyring"
	"github.com/isonomia-mesh/isonomia/node/peer"
)

const (
	hostsPerRequest = 32 // so that the largest certificates fit into an answer
	askKeysTimeout  = 10 * time.Second
)

// held is what Config.File has.
type held struct {
	// Epoch and Index are those of the State that it follows. After a power cut the node may begin with an older one.
	Epoch uint64                         `json:"epoch"`
	Index uint64                         `json:"index"`
	Hosts map[string]routing.Certificate `json:"hosts"`
}

// Run keeps the certificates and challenges of this node's proxy up to date until ctx ends.
func (m *Manager) Run(ctx context.Context) error {
	changed, stop := m.cfg.Replica.Watch()
	defer stop()
	pauses := wait.Backoff{First: 100 * time.Millisecond, Most: 30 * time.Second}
	var seen inputs
	var retry, failing time.Time
	for ; ctx.Err() == nil; wait.Until(ctx, retry, changed) {
		s, began := m.cfg.Known(), time.Now()
		if inputsOf(s) == seen && (retry.IsZero() || began.Before(retry)) {
			continue
		}
		seen = inputsOf(s)
		if err := m.follow(ctx); err == nil {
			retry, failing = time.Time{}, time.Time{}
			pauses.Reset()
		} else if retry, failing = time.Now().Add(pauses.Next()), cmp.Or(failing, began); began.Sub(failing) > installPatience {
			m.cfg.Emit(api.Event{Kind: api.EventCertificateFailed, Message: "this node cannot install certificates: " + err.Error()})
			failing = began.Add(time.Hour)
		}
		wait.Rest(ctx, began)
	}
	return nil
}

// follow installs what the node has before it asks for more, so that a silent manager holds up no challenge.
func (m *Manager) follow(ctx context.Context) error {
	lacking, err := m.install(ctx, nil)
	if len(lacking) == 0 {
		return err
	}
	fetched := map[string]routing.Certificate{}
	for hosts := range slices.Chunk(lacking, hostsPerRequest) {
		maps.Copy(fetched, m.fetchKeys(ctx, hosts))
	}
	if lacking, err = m.install(ctx, fetched); err == nil && len(lacking) > 0 {
		return fmt.Errorf("no manager has sent this node the certificate key for %s", lacking[0])
	}
	return err
}

// Install returns once this node's proxy answers the challenges that State has at an index.
func (m *Manager) Install(ctx context.Context, index uint64) error {
	if _, err := m.cfg.Replica.Wait(ctx, index); err != nil {
		return err
	}
	_, err := m.install(ctx, nil)
	if err == nil && !m.cfg.Listens(ctx) { // the web server that it replaces would tell the CA that there is no such token
		return errors.New("the ingress does not listen yet")
	}
	return err
}

// install returns the hosts whose newest key the node lacks. They keep the certificates that they have.
func (m *Manager) install(ctx context.Context, fetched map[string]routing.Certificate) (lacking []string, err error) {
	m.installing.Lock()
	defer m.installing.Unlock()
	if m.held == nil {
		m.held = m.readHeld()
	}
	s := m.cfg.Known()
	if s.Cluster.ID == "" || cmp.Or(cmp.Compare(s.Cluster.Epoch, m.held.Epoch), cmp.Compare(s.Index, m.held.Index)) < 0 {
		return nil, m.publish(ctx, m.held.Hosts, nil, nil)
	}
	next := &held{Epoch: s.Cluster.Epoch, Index: s.Index, Hosts: map[string]routing.Certificate{}}
	var challenges []routing.Challenge
	if slices.ContainsFunc(serving.KeptHosts(s), func(k serving.Kept) bool { return s.Nodes.At(m.cfg.Node).Serves(k.System, k.Ingress) }) {
		challenges = append(challenges, routing.NodeBeacon(s, m.cfg.Node))
	}
	needs := servedBy(s, m.cfg.Node)
	for _, host := range state.SortedKeys(needs) {
		c, have := s.Certificates.At(host), m.held.Hosts[host]
		if needs[host].ByHTTP() {
			challenges = append(challenges, beacon(s, host))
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
	keepUnderWildcards(s, m.cfg.Node, m.held.Hosts, next.Hosts)
	return lacking, errors.Join(m.hold(next), m.publish(ctx, next.Hosts, challenges, lacking))
}

// keepUnderWildcards keeps the certificate of a host that a wildcard of its system has replaced, until that has one.
func keepUnderWildcards(s *state.State, node string, had, next map[string]routing.Certificate) {
	needs := plan.CertificateNeeds(s)
	for host, c := range had {
		wildcard := needs[state.Wildcard(host)]
		if needs[host].Host == "" && wildcard.Host != "" && next[wildcard.Host].Chain == "" &&
			wildcard.System == s.Certificates.At(host).System && s.Nodes.At(node).Serves(wildcard.System, wildcard.Ingress) {
			next[host] = c
		}
	}
}

func (m *Manager) publish(ctx context.Context, hosts map[string]routing.Certificate, challenges []routing.Challenge, lacking []string) error {
	all := &routing.Certificates{Challenges: challenges}
	for _, host := range lacking {
		if hosts[host].Chain == "" { // an earlier one still serves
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

func (m *Manager) readHeld() *held {
	durable.Sweep(m.cfg.File)
	var h held
	text, err := os.ReadFile(m.cfg.File)
	if errors.Is(err, fs.ErrNotExist) {
		m.published = &routing.Certificates{} // a node without an ingress writes nothing
	} else if err = cmp.Or(err, json.Unmarshal(text, &h)); err != nil {
		m.cfg.Log.Warn("cannot read the saved certificates, so they are fetched again", "file", m.cfg.File, "err", err)
		return &held{}
	}
	return &h
}

func (m *Manager) hold(next *held) error {
	if !m.unsaved && maps.EqualFunc(next.Hosts, m.held.Hosts, func(a, b routing.Certificate) bool { return a.Chain == b.Chain }) {
		return nil
	}
	text, err := json.Marshal(next)
	if err != nil {
		return err
	}
	err = durable.WriteFile(m.cfg.File, text, 0o600)
	m.held, m.unsaved = next, err != nil // a full disk must not bring the old certificates back
	return err
}

// fetchKeys needs no leader: any raft server can decrypt. All are asked at once, because some may be dead or behind.
func (m *Manager) fetchKeys(ctx context.Context, hosts []string) map[string]routing.Certificate {
	if own, err := m.KeysFor(m.cfg.Node, hosts); err == nil {
		return own
	}
	ctx, done := context.WithTimeout(ctx, askKeysTimeout)
	defer done()
	s, found := m.cfg.Known(), map[string]routing.Certificate{}
	for _, answer := range peer.Each(state.SortedKeys(s.Cluster.Sealed), func(id string) (map[string]routing.Certificate, error) {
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

// KeysFor returns the certificates and keys of those of the hosts that a node serves. Only a raft server can.
func (m *Manager) KeysFor(node string, hosts []string) (map[string]routing.Certificate, error) {
	s := m.cfg.Known()
	keys, err := m.cfg.Keys(s.Cluster)
	if err != nil {
		return nil, err
	}
	served, found := servedBy(s, node), map[string]routing.Certificate{}
	for _, host := range hosts[:min(len(hosts), hostsPerRequest)] {
		issued := s.Certificates.At(host).Issued
		if key := keyring.Keys(keys).Open(issued.Key, forHost(host)); key != nil && served[host].Host != "" {
			found[host] = routing.Certificate{Hosts: []string{host}, Chain: issued.Chain, Key: string(key)}
		}
	}
	return found, nil
}

// servedBy leaves out a host that has changed systems, until the leader has decided what it may keep.
func servedBy(s *state.State, node string) map[string]plan.CertificateNeed {
	needs := plan.CertificateNeeds(s)
	n, member := s.Nodes.Get(node)
	maps.DeleteFunc(needs, func(host string, need plan.CertificateNeed) bool {
		return !member || n.Left || !n.Serves(need.System, need.Ingress) || s.Certificates.At(host).System != need.System
	})
	return needs
}
