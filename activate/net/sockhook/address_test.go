package sockhook_test

import (
	"os"

	"github.com/isonomia-mesh/isonomia/activate/net/address"
	"github.com/isonomia-mesh/isonomia/activate/net/sockhook"
)

func init() {
	sockhook.GiveOwnPort = func(group *os.File, says, gets int) error {
		return address.GiveOwn(group, []address.Own{{Says: says, Gets: gets, Inside: true}}, true)
	}
}
