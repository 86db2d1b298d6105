package doctor

import (
	"cmp"
	"errors"
	"net"
	"syscall"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/text/shellword"
	"github.com/isonomia-mesh/isonomia/model/health"
)

const (
	slowRoundTrip         = 500 * time.Millisecond // equal to the timeout of a gossip probe
	maxClockOffset        = 5 * time.Second        // the same threshold as that of the health problem clock_offset
	certificateBackdating = time.Hour              // a new certificate is backdated by this much
)

func (j *checker) checkPeer(p Peer) {
	first := len(j.findings)
	if j.checkPeerUDP(p) {
		j.checkPeerMTU(p)
	}
	j.checkPeerClock(p)
	for _, f := range j.findings[first:] {
		f.Peer = cmp.Or(p.Name, p.Address)
	}
}

// severityIfUnreachable returns the severity of failing to reach p, and its effect. The agent may still reach p by a route that this test lacks.
func (j *checker) severityIfUnreachable(p Peer) (status Status, effect string) {
	switch {
	case j.Login != nil && j.Cluster.Err == nil && p.ID != "":
		return Warning, "Commands from this computer work only while another manager node is reachable."
	case p.Status == "away" || p.Status == "off":
		return Warning, "That node was stopped, and accepts no services until it is online again."
	case p.Via != "":
		return Warning, "The agent reaches that node only through " + p.Via + ", which relays the traffic."
	case p.Status == "alive":
		return Warning, "The agent still treats that node as alive, but may be unable to open a new connection to the node."
	}
	return Failure, "This machine cannot connect to that node."
}

// checkPeerUDP adds a finding on whether a peer node answers UDP packets, and returns true if it does.
func (j *checker) checkPeerUDP(p Peer) bool {
	const compare = "isonomia members  # run this on a cluster member, and compare the addresses"
	status, effect := j.severityIfUnreachable(p)
	host, _, _ := net.SplitHostPort(p.Address)
	switch {
	case p.NoNode:
		j.addFindingf(CodePeerIdentity, status, "the program at %s is not an Isonomia node", p.Address).setEffectAndRemedy(effect, compare)
	case p.Err != nil:
		j.addFindingf(CodePeerUDP, status, "%v", p.Err).setEffectAndRemedy(effect, j.remedyForUnreachablePeer(p))
	case p.ID != "" && p.PresentedID != "" && p.PresentedID != p.ID:
		j.addFindingf(CodePeerIdentity, status, "another node answers at %s, not the node that the cluster expects at that address", p.Address).setEffectAndRemedy(effect, compare)
	case p.PortBlocked:
		_, own, _ := net.SplitHostPort(j.Node.Bind)
		j.addFindingf(CodePeerUDP, Failure, "the other node's packets reach this machine, but not the agent's port at %s", j.Node.Bind).
			setEffectAndRemedy("The agent will not receive packets from that node.", j.openPortCommand(own)+" on this machine; also check --bind")
	case p.Via != "":
		_, own, _ := net.SplitHostPort(j.Node.Bind)
		j.addFindingf(CodePeerUDP, Warning, "%s answers this machine, but its packets do not reach the agent's port", p.Address).setEffectAndRemedy(effect, j.openPortCommand(own)+" on this machine")
	case p.RTT > slowRoundTrip:
		j.addFindingf(CodePeerUDP, Warning, "a round trip to %s takes %s", p.Address, formatDuration(p.RTT)).setEffectAndRemedy("Nodes may wrongly conclude that another node has failed.", "tracepath -n "+shellword.Quote(host))
	case p.RTT == 0:
		j.addFindingf(CodePeerUDP, OK, "%s answers small packets", p.Address)
	default:
		j.addFindingf(CodePeerUDP, OK, "%s answers in %s", p.Address, formatDuration(p.RTT))
	}
	return p.Err == nil
}

func (j *checker) remedyForUnreachablePeer(p Peer) string {
	host, port, _ := net.SplitHostPort(p.Address)
	switch {
	case errors.As(p.Err, new(*net.DNSError)):
		return "getent hosts " + shellword.Quote(host) + "  # correct the name, or use the IP address"
	case errors.Is(p.Err, syscall.ECONNREFUSED), p.Status == "away", p.Status == "off":
		return "sudo systemctl start isonomia  # on that machine"
	case errors.Is(p.Err, syscall.EPERM):
		return "sudo nft list ruleset  # allow outgoing UDP to port " + shellword.Quote(port)
	case errors.Is(p.Err, syscall.ENETUNREACH), errors.Is(p.Err, syscall.EHOSTUNREACH):
		return "ip route get " + shellword.Quote(host) + "  # and check that the machine is on"
	}
	return j.openPortCommand(port) + " on both machines and in any firewall between them; also check that the other machine is on"
}

// openPortCommand returns a shell command that opens a UDP port. It ends in a shell comment, to which the caller appends where to run it.
func (j *checker) openPortCommand(port string) string {
	rule := shellword.Quote(port + "/udp")
	if j.Node != nil {
		if command := health.OpenPortCommand(j.Node.Firewall, rule); command != "" {
			return command + "  #"
		}
	}
	return "sudo nft list ruleset  # allow " + rule
}

func (j *checker) checkPeerMTU(p Peer) {
	host, _, _ := net.SplitHostPort(p.Address)
	remedy := "tracepath -n " + shellword.Quote(host) + "  # raise the MTU of the narrowest link to 1280"
	if p.Status == "alive" { // gossip probes are small, so a peer that gossip sees as alive may still lose large packets
		p.Status = ""
	}
	switch status, effect := j.severityIfUnreachable(p); {
	case p.MTU < p.DirectMTU:
		j.addFindingf(CodePeerMTU, status, "the MTU is too small: packets of %d bytes arrive, but nodes send %d", p.MTU, p.DirectMTU).setEffectAndRemedy(effect, remedy)
	case p.PresentedID == "":
		j.addFindingf(CodePeerMTU, status, "the MTU of the return path is too small: packets of %d bytes reach the other node, but not this machine", p.DirectMTU).setEffectAndRemedy(effect, remedy)
	case p.MTU < p.RelayMTU && j.Login == nil:
		j.addFindingf(CodePeerMTU, Warning, "packets of %d bytes arrive, but packets that are relayed for another node have %d bytes", p.MTU, p.RelayMTU).setEffectAndRemedy("The two nodes cannot relay traffic for each other.", remedy)
	default:
		j.addFindingf(CodePeerMTU, OK, "the MTU is at least %d", p.MTU)
	}
}

func (j *checker) checkPeerClock(p Peer) {
	const remedy, refused = remedySyncClock + "  # on both machines", "Certificates are refused, so joins and logins fail."
	if p.ClockOffset == nil { // a machine outside the cluster cannot read the peer's clock, so it compares its own clock with the validity period of the peer's certificate
		if p.PresentedID != "" && (j.Time.Before(p.ValidFrom) || j.Time.After(p.ValidUntil)) {
			j.addFindingf(CodePeerClock, Failure, "the other node's certificate is valid from %s to %s, but this machine's clock shows %s",
				p.ValidFrom.Format(time.RFC3339), p.ValidUntil.Format(time.RFC3339), j.Time.Format(time.RFC3339)).setEffectAndRemedy(refused, remedy)
		}
		return
	}
	offset, side := p.ClockOffset.Abs(), "ahead"
	if *p.ClockOffset < 0 {
		side = "behind"
	}
	switch text := "the other node's clock is " + formatDuration(offset) + " " + side; {
	case offset >= certificateBackdating:
		j.addFindingf(CodePeerClock, Failure, "%s", text).setEffectAndRemedy(refused, remedy)
	case offset > maxClockOffset:
		j.addFindingf(CodePeerClock, Warning, "%s", text).setEffectAndRemedy("Scheduled tasks run at the wrong time, and logs from several nodes appear in the wrong order.", remedy)
	default:
		j.addFindingf(CodePeerClock, OK, "%s", text)
	}
}
