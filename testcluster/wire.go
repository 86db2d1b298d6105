//go:build linux

package testcluster

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// Path is the quality of the network between two nodes, in both directions. The zero value is a LAN.
type Path struct {
	RoundTrip time.Duration
	// Jitter is by how much a round trip varies either way. Packets keep their order.
	Jitter time.Duration
	// Loss is the percentage of packets that are dropped at random.
	Loss int
	// Mbit is the rate of the sender's line, which all its paths with a rate share; 0 is no limit.
	Mbit int
	// Queue is how long a packet may wait for the sender's rate-limited line before it is dropped; 0 means 100 ms.
	Queue time.Duration
	// MTU is the size of the largest IP packet. Larger ones, also of TCP, vanish without an ICMP message; 0 is no limit.
	MTU int
}

const defaultMaxQueueDelay = 100 * time.Millisecond

// scheduleArrival returns when an IP packet of size bytes arrives, or false if it is lost. It advances free, the time at which
// the sender's line has sent all its packets.
func (p Path) scheduleArrival(size int, now time.Time, free *time.Time) (time.Time, bool) {
	if p.MTU > 0 && size > p.MTU || rand.IntN(100) < p.Loss {
		return time.Time{}, false
	}
	if p.Mbit > 0 {
		wait := max(free.Sub(now), 0)
		if wait > cmp.Or(p.Queue, defaultMaxQueueDelay) {
			return time.Time{}, false
		}
		now = now.Add(wait + time.Duration(8*size)*time.Microsecond/time.Duration(p.Mbit))
		*free = now
	}
	return now.Add((p.RoundTrip - p.Jitter + rand.N(2*p.Jitter+1)) / 2), true
}

// Offsets in an Ethernet frame. The hardware address of node N is 02:20:00:00:00:N. The switch diverts a frame to the network emulator by changing
// the second byte of its destination.
const (
	frameMarkOffset       = 1
	frameDestNodeOffset   = 5
	frameSourceNodeOffset = 11
	ethernetHeaderBytes   = 14

	frameMarkDirect   = 0x20
	frameMarkDiverted = 0x21
)

// maxFramesInFlight is how many frames one direction of a path holds.
const maxFramesInFlight = 8192

// networkEmulator is a port of the switch that delays or drops frames, like netem, which not every kernel has. It is a TAP device without offloads,
// so the kernel cuts batches into the packets that a real network would see.
type networkEmulator struct {
	tap     *os.File
	running sync.WaitGroup

	mu    sync.Mutex
	paths map[[2]int]Path // keyed by the numbers of the sending and the receiving node
}

type delayedFrame struct {
	bytes []byte
	due   time.Time
}

func newNetworkEmulator(sw *host) (*networkEmulator, error) {
	w := &networkEmulator{}
	err := inside(sw.pid, []space{spaceNet}, func() (err error) {
		w.tap, err = openTAP("wire")
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("make TAP device: %w", err)
	}
	err = sw.batch(fmt.Sprintf(`link set wire master br0 txqueuelen %d
link set wire type bridge_slave learning off
link set wire up
`, maxFramesInFlight))
	if err != nil {
		w.close()
		return nil, err
	}
	w.running.Go(w.receiveFrames)
	return w, nil
}

const tunDevice = "/dev/net/tun"

func openTAP(name string) (*os.File, error) {
	request, err := unix.NewIfreq(name)
	if err != nil {
		return nil, err
	}
	request.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI)
	fd, err := unix.Open(tunDevice, unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		unix.Close(fd)
		return nil, err
	}
	return os.NewFile(uintptr(fd), name), nil
}

func (w *networkEmulator) setPaths(paths map[[2]int]Path) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.paths = paths
}

func (w *networkEmulator) pathBetween(pair [2]int) Path {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.paths[pair]
}

// receiveFrames sorts frames into one queue for each direction of each path, until the device is closed.
func (w *networkEmulator) receiveFrames() {
	queues := map[[2]int]chan delayedFrame{}
	defer func() {
		for _, queue := range queues {
			close(queue)
		}
	}()
	var free [256]time.Time // by sending node: when its line has sent all queued packets
	frame := make([]byte, 1<<16)
	for {
		size, err := w.tap.Read(frame)
		if err != nil {
			return
		}
		if size < ethernetHeaderBytes || frame[frameMarkOffset] != frameMarkDiverted {
			continue // not a diverted frame: the switch has flooded it to all ports
		}
		frame[frameMarkOffset] = frameMarkDirect
		pair := [2]int{int(frame[frameSourceNodeOffset]), int(frame[frameDestNodeOffset])}
		due, arrives := w.pathBetween(pair).scheduleArrival(size-ethernetHeaderBytes, time.Now(), &free[pair[0]])
		if !arrives {
			continue
		}
		if queues[pair] == nil {
			queue := make(chan delayedFrame, maxFramesInFlight)
			queues[pair] = queue
			w.running.Go(func() { w.deliverFrames(queue) })
		}
		select {
		case queues[pair] <- delayedFrame{slices.Clone(frame[:size]), due}:
		default:
		}
	}
}

func (w *networkEmulator) deliverFrames(queue <-chan delayedFrame) {
	for f := range queue {
		time.Sleep(time.Until(f.due))
		_, _ = w.tap.Write(f.bytes) // the error is ignored, because the write fails only once the device is closed
	}
}

func (w *networkEmulator) close() {
	w.tap.Close()
	w.running.Wait()
}
