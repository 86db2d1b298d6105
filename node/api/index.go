package api

import (
	"cmp"
	"fmt"
)

// InstanceLabel names an instance among those of its node: "web", or with an index "web[2]".
func InstanceLabel(service string, index *int) string {
	if index == nil {
		return service
	}
	return fmt.Sprintf("%s[%d]", service, *index)
}

// CompareIndexes orders values of Instance.Index. An absent one counts as 0.
func CompareIndexes(a, b *int) int {
	var zero int
	return cmp.Compare(*cmp.Or(a, &zero), *cmp.Or(b, &zero))
}
