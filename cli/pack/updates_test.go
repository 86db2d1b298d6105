package pack

import "testing"

func TestNodesAskNoLinkLocalRegistry(t *testing.T) {
	t.Parallel()
	for address, allowed := range map[string]bool{"192.0.2.1:443": true, "127.0.0.1:5000": true, "169.254.0.7:80": false, "[::ffff:169.254.0.7]:80": false, "[fe80::1%eth0]:80": false} {
		if err := refuseLinkLocal("tcp", address, nil); (err == nil) != allowed {
			t.Errorf("%s: %v", address, err)
		}
	}
}
