package codec

import (
	"reflect"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// kind maps a number of the log format to a command type.
type kind struct {
	number uint64
	typ    reflect.Type
	decode func(body []byte) (state.Command, error)
}

// kinds is append-only: a number is never changed or reused, because logs on disk contain it. The comment of package
// raftfsm repeats this table, and a test pins it.
var kinds = []kind{
	kindOf[state.Init](1),
	kindOf[state.Admit](2),
	kindOf[state.CreateToken](3),
	kindOf[state.RevokeToken](4),
	kindOf[state.UpdateNode](5),
	kindOf[state.MarkDown](6),
	kindOf[state.MarkUp](7),
	kindOf[state.RemoveNode](8),
	kindOf[state.SealCA](9),
	kindOf[state.Begin](10),
	kindOf[state.Part](11),
	kindOf[state.Commit](12),
	kindOf[state.Claims](13),
	kindOf[state.Reports](14),
	kindOf[state.Finish](15),
	kindOf[state.Retry](16),
	kindOf[state.Abort](17),
	kindOf[state.RecordBuild](18),
	kindOf[state.TakeSnapshot](19),
	kindOf[state.HoldSnapshots](20),
	kindOf[state.DropSnapshots](21),
	kindOf[state.GiveUpState](22),
	kindOf[state.DrainNode](23),
	kindOf[state.Fence](24),
	kindOf[state.TakeOver](25),
	kindOf[state.Leave](26),
	kindOf[state.Rejoin](27),
	kindOf[state.Upgrade](28),
	kindOf[state.GoAway](29),
	kindOf[state.ComeBack](30),
	kindOf[state.SwitchOff](31),
	kindOf[state.ReplaceKeys](32),
	kindOf[state.From](33),
	kindOf[state.Enrol](34),
	kindOf[state.RevokePerson](35),
	kindOf[state.SetSecret](36),
	kindOf[state.RemoveSecret](37),
	kindOf[state.SealSecrets](38),
	kindOf[state.SetRecovery](39),
	kindOf[state.KeepStateKey](40),
	kindOf[state.Configure](41),
	kindOf[state.SetLeasePolicies](42),
	kindOf[state.HoldLeases](43),
	kindOf[state.ExpireLeases](44),
	kindOf[state.RecordVerification](45),
	kindOf[state.FallBack](46),
	kindOf[state.PinSnapshot](47),
	kindOf[state.SetRemote](48),
	kindOf[state.RemoveRemote](49),
	kindOf[state.ClaimRemote](50),
	kindOf[state.RequestTask](51),
	kindOf[state.RecordTask](52),
	kindOf[state.RecordDrills](53),
	kindOf[state.ConfigureAlerts](54),
	kindOf[state.RecordAlerts](55),
	kindOf[state.CreateAPIToken](56),
	kindOf[state.RevokeAPIToken](57),
	kindOf[state.SetIssuers](58),
	kindOf[state.RecordCertificate](59),
	kindOf[state.SetMaintenance](60),
	kindOf[state.SetReplicas](61),
	kindOf[state.MarkReplica](62),
	kindOf[state.ReportReplica](63),
	kindOf[state.Promote](64),
	kindOf[state.ReportEntrance](65),
	kindOf[state.RecordArrival](66),
	kindOf[state.SetAddress](67),
	kindOf[state.RecordDNS](68),
	kindOf[state.ReportPrimary](69),
	kindOf[state.Depose](70),
	kindOf[state.Acquit](71),
	kindOf[state.Nominate](72),
	kindOf[state.EvictSnapshot](73),
	kindOf[state.WriteOffSnapshots](74),
	kindOf[state.SettleLoss](75),
	kindOf[state.DismissLoss](76),
	kindOf[state.StartEmpty](77),
	kindOf[state.StopCopy](78),
	kindOf[state.StartCopy](79),
	kindOf[state.ReportComparison](80),
	kindOf[state.ReportCopySaved](81),
	kindOf[state.SetProject](82),
	kindOf[state.DiscardData](83),
	kindOf[state.ReportDiscarded](84),
	kindOf[state.ReportMount](85),
	kindOf[state.ReleaseMount](86),
	kindOf[state.BeginOneOff](87),
	kindOf[state.EndOneOff](88),
	kindOf[state.SetPreview](89),
	kindOf[state.ErasePreview](90),
	kindOf[state.BeginTask](91),
	kindOf[state.EndTask](92),
	kindOf[state.RecordRequest](93),
}

func kindOf[C state.Command](number uint64) kind {
	decode := func(body []byte) (state.Command, error) {
		var c C
		err := entryModes.dec.Unmarshal(body, &c)
		return c, err
	}
	return kind{number, reflect.TypeFor[C](), decode}
}

func kindByNumber(number uint64) (kind, bool) {
	if number == 0 || number > uint64(len(kinds)) {
		return kind{}, false
	}
	return kinds[number-1], true // numbers have no gaps: see the test
}

func kindOfCommand(c state.Command) (kind, bool) {
	typ := reflect.TypeOf(c)
	for _, k := range kinds {
		if k.typ == typ {
			return k, true
		}
	}
	return kind{}, false
}

// CommandTypes returns the types of all commands, in the order of their numbers.
func CommandTypes() []reflect.Type {
	types := make([]reflect.Type, len(kinds))
	for i, k := range kinds {
		types[i] = k.typ
	}
	return types
}
