package keeper

import (
	"os"
	"strconv"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/activate/image/database"
	"github.com/isonomia-mesh/isonomia/activate/shortage"
	"github.com/isonomia-mesh/isonomia/internal/linux/procfile"
)

// memory returns the anonymous memory of a start's processes in bytes, resident or swapped out. A leak makes it grow.
func (in *instance) memory() (bytes int64) {
	for _, pid := range in.family.pids() {
		status, _ := os.ReadFile(procPath(pid, "status")) // gone meanwhile: it has none
		for line := range strings.Lines(string(status)) {
			f := strings.Fields(line)
			if len(f) == 3 && (f[0] == "RssAnon:" || f[0] == "VmSwap:") {
				kb, _ := strconv.ParseInt(f[1], 10, 64)
				bytes += kb << 10
			}
		}
	}
	return bytes
}

// limits treats the memory of a container as Docker does: a kill leaves its other processes alive, and without the
// memory controller its limit is dropped.
func (s Spec) limits() confine.Limits {
	l := s.Limits
	l.KillsOne = s.Container != nil
	l.MemoryOnlyByGroup = s.Container != nil
	return l
}

// reserved also knows most reservations of an earlier release, which told only the limit.
func (s Spec) reserved() int64 {
	switch {
	case strings.HasPrefix(s.ID, OneOffModule+":"):
		return 0
	case s.Launch.Container.MemoryLimit == 0:
		return s.Limits.Memory
	}
	return s.Reserved
}

func (in *instance) named(memory int64) Consumer {
	return Consumer{ID: in.spec.ID, System: in.spec.System, Service: in.spec.Service, Memory: memory}
}

func consumers(starts []*instance) []shortage.Service {
	all := make([]shortage.Service, len(starts))
	for i, in := range starts {
		all[i] = in.consumer()
	}
	return all
}

// consumer knows a database by its largest process too, whichever type of service or release has started it.
func (in *instance) consumer() shortage.Service {
	s := shortage.Service{ID: in.spec.ID, Reserved: in.spec.reserved(), Unswappable: in.spec.Limits.Memory}
	if s.Use, _ = in.group.Use(); s.Use == 0 {
		s.Use = in.memory()
	}
	var buf [4096]byte
	largest := 0
	for _, pid := range in.family.pids() {
		status := procfile.Read(buf[:], procPath(pid, "status"))
		resident, _ := procfile.Figure(status, "VmRSS:")
		swapped, _ := procfile.Figure(status, "VmSwap:")
		if size := (resident + swapped) << 10; size > s.LargestProcess {
			s.LargestProcess = size
			largest = pid
		}
	}
	program := strings.TrimSpace(string(procfile.Read(buf[:], procPath(largest, "comm"))))
	s.Database = in.spec.Database || database.EngineOf(program) != "" || program == "mongod"
	return s
}
