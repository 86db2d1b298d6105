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
	"github.com/isonomia-mesh/isonomia/node/monitor/notify"
	"github.com/isonomia-mesh/isonomia/node/rpc"
)

const (
	maxSettingsBytes    = 2 << 10 // size limit in bytes for the settings of one address
	maxAddressesPerNode = 4
	addressHint         = "See isonomia addresses add --help."
)

func parseAddress(text string) (string, error) {
	ip, err := netip.ParseAddr(text)
	if err != nil || !ip.IsGlobalUnicast() || ip.Zone() != "" {
		return "", &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("%.60q is not an IP address that clients could connect to", text), Hint: "Write one IP address, without a mask: 192.168.1.50."}
	}
	return ip.Unmap().String(), nil
}

// AddAddress registers a floating IP address or a node's public IP address. If the address is known, it replaces its settings.
func (m *Manager) AddAddress(ctx context.Context, req api.AddressRequest) error {
	ip, err := parseAddress(req.Address)
	if err != nil {
		return err
	}
	if err := validateAddressRequest(req, m.cfg.Allowed.Now().Root); err != nil {
		return &api.Error{Code: api.CodeUsage, Message: err.Error(), Hint: addressHint}
	}
	return rpc.ProposeWithRetry(ctx, m.cfg.Read, m.cfg.Propose, func(s *state.State) (state.Command, error) {
		have := s.Addresses.At(ip)
		next, err := state.Address{IP: ip, Revision: have.Revision}, error(nil)
		if !req.Floating {
			if next.Node, err = resolveAddressOwner(s, have, req.Node); err != nil {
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

func validateAddressRequest(req api.AddressRequest, allowRoot bool) error {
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
	case len(fmt.Sprint(req)) > maxSettingsBytes:
		return fmt.Errorf("an address can have at most %d bytes of settings: put a longer script into a file", maxSettingsBytes)
	}
	_, err := notify.CommandUser(req.User, allowRoot)
	return err
}

// resolveAddressOwner returns the id of the named node, after checking that the address may be assigned to it.
func resolveAddressOwner(s *state.State, have state.Address, name string) (string, error) {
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
	if others >= maxAddressesPerNode {
		return "", &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("a node can have at most %d addresses", maxAddressesPerNode), Hint: "See isonomia addresses."}
	}
	return n.ID, checkFloatingAddressUnused(s, have)
}

func checkFloatingAddressUnused(s *state.State, a state.Address) error {
	for system, sys := range s.Systems.Refs("") {
		for _, in := range sys.AllIngresses() {
			if a.FloatsFor(system) && slices.Contains(in.Floating, a.IP) {
				return &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("%s is the floating address of %s, in system %s", a.IP, in.Name(), system), Hint: "First deploy that system without the address."}
			}
		}
	}
	return nil
}

// RemoveAddress unregisters an IP address. It refuses a floating address that an ingress uses.
func (m *Manager) RemoveAddress(ctx context.Context, text string) error {
	ip, err := parseAddress(text)
	if err != nil {
		return err
	}
	return rpc.ProposeWithRetry(ctx, m.cfg.Read, m.cfg.Propose, func(s *state.State) (state.Command, error) {
		have, known := s.Addresses.Get(ip)
		if !known {
			return nil, &api.Error{Code: api.CodeNotFound, Message: "the cluster has no address " + ip, Hint: "See isonomia addresses."}
		}
		return state.SetAddress{Address: have, Drop: true}, checkFloatingAddressUnused(s, have)
	})
}

// Adopt takes ownership of a host's DNS records that the cluster did not create, as the leader last listed them. The leader then replaces them.
func (m *Manager) Adopt(ctx context.Context, system, text string, confirmed bool) (out api.Adopted, err error) {
	out.Host, _ = config.CanonicalHost(text) // an invalid host name is reported as "not found" below
	err = rpc.ProposeWithRetry(ctx, m.cfg.Read, m.cfg.Propose, func(s *state.State) (state.Command, error) {
		all := serving.KeptHosts(s)
		i := slices.IndexFunc(all, func(k serving.Kept) bool { return k.Host == out.Host && k.System == system })
		if i < 0 {
			return nil, &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("system %.80s manages no DNS records for %.260q", system, text),
				Hint: "The system's ingress needs the setting dns. To see the hosts and their systems: isonomia ingress"}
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
