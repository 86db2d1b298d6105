package forward

import (
	"context"
	"crypto/ed25519"
	"errors"
	"net"
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/mirror/relay"
	"github.com/isonomia-mesh/isonomia/activate/mirror/syncer"
	"github.com/isonomia-mesh/isonomia/activate/mirror/syncer/syncertest"
	"github.com/isonomia-mesh/isonomia/activate/net/handoff"
	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/net/unixnet"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/mesh"
)

func TestMain(m *testing.M) {
	syncertest.Main()
	if len(os.Args) == 4 && os.Args[1] == relay.Command {
		testkit.Exit(relay.Main(os.Args[2], os.Args[3]))
	}
	os.Exit(m.Run())
}

func newNodeIn(t testing.TB, dataDir string) *node {
	public, key, _ := ed25519.GenerateKey(nil)
	return startNode(t, mesh.NodeID(public), Config{Credentials: must(Credentials(key)), Dir: handoff.Dir(dataDir)})
}

func (n *node) seesMirrorOn(holder *node) {
	t := n.table.Load().Table
	t.Mirrors = map[string]string{syncertest.System: holder.id}
	n.SetTable(t)
}

func TestOnlyTheMountThatTookAWriteConfirmsIt(t *testing.T) {
	disk := syncertest.New(t, t.TempDir())
	holder, other := newNodeIn(t, disk.DataDir), newNode(t)
	setAll(to(), holder, other)
	for _, entry := range []*node{holder, other} {
		entry.seesMirrorOn(holder)
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		file := disk.Mount + "/state/" + entry.id
		upload := func() routing.Write {
			time.Sleep(time.Second) // the mount must be older than the request by the delay of a reply
			w := routing.Write{System: syncertest.System, Node: holder.id, Sent: time.Now()}
			must(0, os.WriteFile(file, []byte("picture"), 0o600))
			return w
		}
		ask := func(w routing.Write) chan error {
			result := make(chan error, 1)
			go func() { result <- entry.AwaitSync(ctx, w) }()
			return result
		}
		expect := func(what string, result chan error, want error) {
			if err := <-result; !errors.Is(err, want) {
				t.Fatalf("%s: got %v, want %v", what, err, want)
			}
		}

		w := upload()
		expect("an upload", ask(w), nil)
		disk.Fail()
		expect("on a failed disk", ask(w), syncer.ErrFailed)
		disk.Remount()
		if got, err := os.ReadFile(file); string(got) != "picture" {
			t.Fatalf("the confirmed upload is %q, %v", got, err)
		}
		w = upload()
		disk.Remount()
		expect("on the next mount", ask(w), errMirrorRemounted)

		w = upload()
		c := must(syncer.Dial(holder.cfg.Dir, w.System))
		process := must(unixnet.PeerOf(c.(*net.UnixConn)))
		must(0, process.Kill())
		process.Close()
		c.Close()
		result := ask(w)
		disk.Ensure()
		expect("over a crash of the syncer", result, nil)

		disk.Hold(true)
		result = ask(w)
		if asked := time.Now(); entry.LastHeld(ctx, w.System).Before(asked) || len(result) > 0 {
			t.Error("the hold does not show")
		}
		entry.seesMirrorOn(other)
		expect("after a failover", result, errMirrorMoved)
		entry.seesMirrorOn(holder)
		result = ask(w)
		disk.Hold(false)
		expect("after a hold", result, nil)
	}
}

// A relay that calls its own node learns that only from a whole handshake with itself.
func TestLinkPortHandsCallsToTheRelay(t *testing.T) {
	dir, end := t.TempDir(), netip.MustParseAddrPort(closedAddress(t))
	pair := relay.Pair{DataDir: dir, Name: "shop", Secret: "of the pair", Peer: []string{newNodeIn(t, dir).address}, Own: end, Relay: end}
	must(0, relay.Ensure(t.Context(), pair))
	defer relay.Stop(dir, pair.Name)
	testkit.Await(t, time.Minute, "the relay meets itself", func() string {
		if trouble := relay.Trouble(dir, pair.Name); !strings.Contains(trouble, "leads back") {
			return "the trouble is: " + trouble
		}
		return ""
	})
}
