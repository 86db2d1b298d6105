package hostaddr

import (
	"net"
	"net/netip"
	"syscall"
	"testing"
	"time"
)

func on(link, ip string, flags uint8) Address {
	return classifyAddress(netip.MustParseAddr(ip), flags, net.Interface{Name: link, Flags: net.FlagRunning})
}

func routed(a Address) Address { a.Default = true; return a }
func toPeer(a Address) Address { a.ToPeer, a.LikePeer = true, true; return a }
func down(a Address) Address   { a.Impaired = true; return a }

var (
	lo        = on("lo", "127.0.0.1", 0)
	lan       = on("eth0", "10.0.0.2", 0)
	renewed   = on("eth0", "10.0.0.3", 0)
	wifi      = on("wlan0", "192.168.1.2", 0)
	vpn       = on("wg0", "10.8.0.2", 0)
	docker    = on("docker0", "172.17.0.1", 0)
	stable    = on("eth0", "2001:db8::2", 0)
	ula       = on("eth0", "fd00::2", 0)
	temporary = on("eth0", "2001:db8::77", syscall.IFA_F_TEMPORARY)
)

func TestFirstChoice(t *testing.T) {
	t.Parallel()
	for name, all := range map[string][]Address{ // the last one is right
		"default route":         {wifi, routed(stable), routed(lan)},
		"no default route":      {lo, docker, vpn, lan},
		"bridge of a LAN":       {on("br-0123456789ab", "172.18.0.1", 0), on("br0", "10.0.0.2", 0)},
		"the cluster's LAN":     {wifi, toPeer(lan)},
		"VPN has the route":     {routed(vpn), lan},
		"cluster in the VPN":    {lan, toPeer(routed(vpn))},
		"link down":             {down(wifi), lan},
		"IPv6 only":             {lo, docker, on("eth0", "fe80::1", 0), routed(temporary), routed(stable)},
		"cluster has only IPv6": {routed(lan), toPeer(stable)},
		"no network":            {docker, on("eth0", "169.254.3.4", 0), lo},
	} {
		if got, want := (Choice{}).Next(all, 0, false).IP, all[len(all)-1].IP; got != want {
			t.Errorf("%s: %v, want %v", name, got, want)
		}
	}
}

func TestChoiceOverTime(t *testing.T) {
	t.Parallel()
	type step struct {
		all     []Address
		unsound time.Duration
		want    Address
	}
	const long = time.Hour
	for name, tc := range map[string]struct {
		first          Address
		loopbackWillDo bool
		steps          []step
	}{
		"routes change":  {lan, true, []step{{[]Address{lo, lan}, 0, lan}, {[]Address{routed(vpn), lan}, 0, lan}, {[]Address{routed(renewed), lan}, 0, lan}}},
		"link down":      {lan, true, []step{{[]Address{down(lan), wifi, routed(vpn)}, long, lan}, {[]Address{down(lan), routed(wifi)}, long, wifi}}},
		"new lease":      {lan, false, []step{{[]Address{renewed}, 0, renewed}, {[]Address{routed(wifi)}, 0, renewed}}},
		"other link":     {lan, false, []step{{[]Address{routed(wifi), stable}, 0, lan}, {[]Address{wifi}, long, wifi}, {[]Address{routed(wifi), lan}, 0, lan}}},
		"member offline": {lan, false, []step{{[]Address{lo, docker}, long, lan}}},
		"laptop offline": {lan, true, []step{{[]Address{lo}, 0, lan}, {[]Address{lo}, long, lo}, {[]Address{lo, wifi}, 0, wifi}}},
		"first network":  {lo, true, []step{{[]Address{lo, lan}, 0, lan}}},
		"prefix is gone": {stable, false, []step{{[]Address{routed(ula), temporary}, 0, stable}}},
	} {
		c := Choice{}.Next([]Address{tc.first}, 0, tc.loopbackWillDo)
		for i, s := range tc.steps {
			if c = c.Next(s.all, s.unsound, tc.loopbackWillDo); c.IP != s.want.IP {
				t.Errorf("%s, step %d: %v, want %v", name, i+1, c.IP, s.want.IP)
			}
		}
	}
}
