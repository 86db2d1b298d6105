package syncer

import "testing"

func TestSuspendedDevices(t *testing.T) {
	const text = `version: 8.4.11 (api:1/proto:86-101)
 1: cs:Connected ro:Primary/Secondary ds:UpToDate/UpToDate C r-----
    ns:0 nr:0 dw:0 dr:0 al:0 bm:0 lo:0 pe:0 ua:0 ap:0 ep:1 wo:f oos:0

 2: cs:Unconfigured
11: cs:StandAlone ro:Primary/Unknown ds:UpToDate/DUnknown   s-----
`
	for minor, want := range map[uint32]bool{0: false, 1: false, 2: false, 11: true} {
		if got := parseIOSuspendedFlag(text, minor); got != want {
			t.Errorf("device %d: suspended = %v", minor, got)
		}
	}
}
