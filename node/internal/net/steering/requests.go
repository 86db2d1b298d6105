package steering

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/serving"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/internal/monitor/notify"
)

const (
	changeTries  = 5       // while the leader changes the same record
	maxSettings  = 2 << 10 // bytes, of one address
	maxOfOneNode = 4       // addresses
	addressHint  = "See isonomia addresses add --help."
)

// change proposes what decide makes of the newest State.
func (m *Manager) change(ctx context.Context, decide func(*state.State) (state.Command, error)) error {
	for try := 1; ; try++ {
		s, err := m.cfg.Read(ctx)
		if err != nil {
			return err
		}
		if s.Version < state.AddressVersion {
			return &api.Error{Code: api.CodeConflict, Message: "a node of the cluster runs an older release that does not support floating and public addresses",
				Hint: "Upgrade every node first; isonomia members shows their versions."}
		}
		c, err := decide(s)
		if err != nil || c == nil {
			return err
		}
		err = m.cfg.Propose(ctx, c)
		if refused, ok := errors.AsType[*state.ResultError](err); !ok || refused.Result.Code != state.ErrStale || try == changeTries {
			return err
		}
	}
}

func parseAddress(text string) (string, error) {
	ip, err := netip.ParseAddr(text)
	if err != nil || !ip.IsGlobalUnicast() || ip.Zone() != "" {
		return "", &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("%.60q is not an IP address that clients could connect to", text), Hint: "Write one IP address, without a mask: 192.168.1.50."}
	}
	return ip.Unmap().String(), nil
}

// AddAddress adds an address, or replaces its settings.
func (m *Manager) AddAddress(ctx context.Context, req api.AddressRequest) error {
	ip, err := parseAddress(req.Address)
	if err != nil {
		return err
	}
	if err := checkRequest(req, m.cfg.AllowRoot); err != nil {
		return &api.Error{Code: api.CodeUsage, Message: err.Error(), Hint: addressHint}
	}
	return m.change(ctx, func(s *state.State) (state.Command, error) {
		have := s.Addresses.At(ip)
		next, err := state.Address{IP: ip, Revision: have.Revision}, error(nil)
		if !req.Floating {
			if next.Node, err = ownerFor(s, have, req.Node); err != nil {
				return nil, err
			}
		} else if next.Floating = (&state.Floating{Systems: req.Systems, Hook: req.Hook, User: req.User}); have.Floating != nil {
			next.Node, next.Routed = have.Node, have.LeadsTo()
		}
		for id, n := range s.Nodes.Refs("") {
			if (n.Host == ip || s.ListenHost(id) == ip) && !n.Removed && (req.Floating || id != next.Node) {
				return nil, &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("%s is already the address of node %s", ip, n.Name), Hint: "Choose an address that no machine uses, and that DHCP does not assign."}
			}
		}
		return state.SetAddress{Address: next}, nil
	})
}

func checkRequest(req api.AddressRequest, allowRoot bool) error {
	switch {
	case req.Floating == (req.Node != ""):
		return errors.New("an address is either floating or assigned to one node, not both")
	case !req.Floating && len(req.Systems)+len(req.Hook)+len(req.User) > 0:
		return errors.New("only a floating address can have systems and a hook")
	case len(req.Hook) == 0 && req.User != "":
		return errors.New("a user can be specified only together with a hook")
	case len(req.Hook) > 0 && !filepath.IsAbs(req.Hook[0]):
		return errors.New("a hook must begin with the absolute path of a program that is installed on all managers")
	case slices.ContainsFunc(req.Systems, func(name string) bool { return !state.ValidSystem(name) }):
		return fmt.Errorf("the list %.70q contains an invalid system name", req.Systems)
	case len(fmt.Sprint(req)) > maxSettings:
		return fmt.Errorf("an address can have at most %d bytes of settings: put a longer script into a file", maxSettings)
	}
	_, err := notify.CommandUser(req.User, allowRoot)
	return err
}

// ownerFor returns the id of the node that is to have an address.
func ownerFor(s *state.State, have state.Address, name string) (string, error) {
	n, member := s.NodeByName(name)
	if !member {
		return "", &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("there is no node %.70q", name), Hint: "See isonomia members."}
	}
	others := 0
	for ip, a := range s.Addresses.Refs("") {
		if a.Floating == nil && a.Node == n.ID && ip != have.IP {
			others++
		}
	}
	if others >= maxOfOneNode {
		return "", &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("a node can have at most %d addresses", maxOfOneNode), Hint: "See isonomia addresses."}
	}
	return n.ID, refuseIfFloatsInUse(s, have)
}

func refuseIfFloatsInUse(s *state.State, a state.Address) error {
	for system, sys := range s.Systems.Refs("") {
		for _, in := range sys.AllIngresses() {
			if a.FloatsFor(system) && slices.Contains(in.Floating, a.IP) {
				return &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("%s is the floating address of %s, in system %s", a.IP, in.Name(), system), Hint: "First deploy that system without the address."}
			}
		}
	}
	return nil
}

// RemoveAddress refuses a floating address that is in use.
func (m *Manager) RemoveAddress(ctx context.Context, text string) error {
	ip, err := parseAddress(text)
	if err != nil {
		return err
	}
	return m.change(ctx, func(s *state.State) (state.Command, error) {
		have, known := s.Addresses.Get(ip)
		if !known {
			return nil, &api.Error{Code: api.CodeNotFound, Message: "the cluster has no address " + ip, Hint: "See isonomia addresses."}
		}
		return state.SetAddress{Address: have, Drop: true}, refuseIfFloatsInUse(s, have)
	})
}

// Adopt makes the foreign records that the leader has last seen for a host the cluster's, which then replaces them.
func (m *Manager) Adopt(ctx context.Context, system, text string, confirmed bool) (out api.Adopted, err error) {
	out.Host, _ = config.CanonicalHost(text) // a bad one is not found
	err = m.change(ctx, func(s *state.State) (state.Command, error) {
		all := serving.KeptHosts(s)
		i := slices.IndexFunc(all, func(k serving.Kept) bool { return k.Host == out.Host && k.System == system })
		if i < 0 {
			return nil, &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("system %.80s manages no DNS records for %.260q", system, text),
				Hint: "The system's ingress needs a dns block. To see the hosts and their systems: isonomia ingress"}
		}
		records, known := s.DNSRecords.Get(out.Host)
		if !known || records.Fault.Reason != "" {
			return nil, &api.Error{Code: api.CodeConflict, Message: "the DNS records of " + out.Host + " cannot be read yet", Hint: "To see why: isonomia ingress"}
		}
		_, foreign := all[i].Divide(s, records.Live)
		if out.Replaced = append([]string{}, foreign...); len(foreign) == 0 {
			return nil, nil
		}
		if lost := all[i].Irreplaceable(s, foreign); len(lost) > 0 && !confirmed {
			return nil, &api.Error{Code: api.CodeConflict,
				Message: fmt.Sprintf("%s would lose the clients that connect by %s: it would point only to %s", out.Host, strings.Join(lost, ", "), strings.Join(state.SortedKeys(all[i].Eligible(s)), ", ")),
				Hint:    "First add the public addresses of the nodes: see isonomia addresses add --help. To go ahead without them, add --yes."}
		}
		records.Own = maps.Collect(maps.All(records.Own))
		for _, value := range foreign {
			records.Own[value] = ""
		}
		return state.RecordDNS{Host: out.Host, Records: records}, nil
	})
	if err == nil && len(out.Replaced) > 0 {
		m.emitf(api.EventDNS, system, "%s pointed to %s; the cluster replaces those DNS records at a user's request, and manages them from now on", out.Host, strings.Join(out.Replaced, ", "))
	}
	return out, err
}
