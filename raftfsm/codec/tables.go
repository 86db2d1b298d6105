package codec

import (
	"fmt"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// table maps a number of the checkpoint format to a table of State.
type table struct {
	number uint64
	name   string
	length func(s *state.State) int
	each   func(s *state.State, yield func(key string, value any) error) error
	load   func(s *state.State, key string, value []byte) error
}

// tables is append-only, like kinds. State's secondary indexes are not stored: state.Reindex rebuilds them.
var tables = []table{
	tableOf(1, "nodes", func(s *state.State) *state.Table[state.Node] { return &s.Nodes }),
	tableOf(2, "removed", func(s *state.State) *state.Table[state.Removed] { return &s.Removed }),
	tableOf(3, "tokens", func(s *state.State) *state.Table[state.Token] { return &s.Tokens }),
	tableOf(4, "systems", func(s *state.State) *state.Table[state.System] { return &s.Systems }),
	tableOf(5, "intents", func(s *state.State) *state.Table[state.Intent] { return &s.Intents }),
	tableOf(6, "generations", func(s *state.State) *state.Table[state.Generation] { return &s.Gens }),
	tableOf(7, "instances", func(s *state.State) *state.Table[state.Instance] { return &s.Instances }),
	tableOf(8, "specs", func(s *state.State) *state.Table[state.InstanceSpec] { return &s.Specs }),
	tableOf(9, "reservations", func(s *state.State) *state.Table[state.Reservation] { return &s.Reservations }),
	tableOf(10, "counters", func(s *state.State) *state.Table[int] { return &s.Counters }),
	tableOf(11, "builds", func(s *state.State) *state.Table[state.BuildRecord] { return &s.Builds }),
	tableOf(12, "custody", func(s *state.State) *state.Table[state.Custody] { return &s.Custody }),
	tableOf(13, "pending", func(s *state.State) *state.Table[state.Pending] { return &s.Pending }),
	tableOf(14, "proposals", func(s *state.State) *state.Table[state.Proposal] { return &s.Proposals }),
	tableOf(15, "snapshots", func(s *state.State) *state.Table[state.Snapshot] { return &s.Snapshots }),
	tableOf(16, "policies", func(s *state.State) *state.Table[state.StatePolicy] { return &s.Policies }),
	tableOf(17, "people", func(s *state.State) *state.Table[state.Person] { return &s.People }),
	tableOf(18, "secrets", func(s *state.State) *state.Table[state.Secret] { return &s.Secrets }),
	tableOf(19, "keys", func(s *state.State) *state.Table[state.StateKeys] { return &s.Keys }),
	tableOf(20, "leases", func(s *state.State) *state.Table[state.Lease] { return &s.Leases }),
	tableOf(21, "remotes", func(s *state.State) *state.Table[state.Remote] { return &s.Remotes }),
	tableOf(22, "offsite", func(s *state.State) *state.Table[state.OffsiteCopy] { return &s.Offsite }),
	tableOf(23, "drills", func(s *state.State) *state.Table[state.Drills] { return &s.Drills }),
	tableOf(24, "receivers", func(s *state.State) *state.Table[state.Receiver] { return &s.Receivers }),
	tableOf(25, "silences", func(s *state.State) *state.Table[state.Silence] { return &s.Silences }),
	tableOf(26, "alerts", func(s *state.State) *state.Table[state.Alert] { return &s.Alerts }),
	tableOf(27, "api-tokens", func(s *state.State) *state.Table[state.APIToken] { return &s.APITokens }),
	tableOf(28, "certificates", func(s *state.State) *state.Table[state.Certificate] { return &s.Certificates }),
	tableOf(29, "replication", func(s *state.State) *state.Table[state.Replication] { return &s.Replication }),
	tableOf(30, "entrances", func(s *state.State) *state.Table[state.Entrance] { return &s.Entrances }),
	tableOf(31, "arrivals", func(s *state.State) *state.Table[state.Arrival] { return &s.Arrivals }),
	tableOf(32, "addresses", func(s *state.State) *state.Table[state.Address] { return &s.Addresses }),
	tableOf(33, "dns-records", func(s *state.State) *state.Table[state.DNSRecords] { return &s.DNSRecords }),
	tableOf(34, "losses", func(s *state.State) *state.Table[state.Loss] { return &s.Losses }),
	tableOf(35, "known-ports", func(s *state.State) *state.Table[state.KnownPort] { return &s.KnownPorts }),
	tableOf(36, "mounts", func(s *state.State) *state.Table[state.Mount] { return &s.Mounts }),
	tableOf(37, "one-offs", func(s *state.State) *state.Table[state.OneOff] { return &s.OneOffs }),
	tableOf(38, "previews", func(s *state.State) *state.Table[state.Preview] { return &s.Previews }),
	tableOf(39, "data-records", func(s *state.State) *state.Table[state.DataRecord] { return &s.DataRecords }),
	tableOf(40, "command-ends", func(s *state.State) *state.Table[state.CommandEnd] { return &s.CommandEnds }),
	tableOf(41, "tasks", func(s *state.State) *state.Table[state.Task] { return &s.Tasks }),
	tableOf(42, "requests", func(s *state.State) *state.Table[state.Requests] { return &s.Requests }),
	tableOf(43, "own-files", func(s *state.State) *state.Table[state.OwnFiles] { return &s.OwnFiles }),
}

func tableOf[V any](number uint64, name string, of func(*state.State) *state.Table[V]) table {
	return table{
		number: number,
		name:   name,
		length: func(s *state.State) int { return of(s).Len() },
		each: func(s *state.State, yield func(string, any) error) error {
			for k, v := range of(s).All() {
				if err := yield(k, v); err != nil {
					return err
				}
			}
			return nil
		},
		load: func(s *state.State, key string, value []byte) error {
			var v V
			if err := tableModes.dec.Unmarshal(value, &v); err != nil {
				return fmt.Errorf("read %q of table %s: %w", key, name, err)
			}
			*of(s) = of(s).Set(key, v)
			return nil
		},
	}
}

func tableByNumber(number uint64) (table, bool) {
	if number == 0 || number > uint64(len(tables)) {
		return table{}, false
	}
	return tables[number-1], true
}
