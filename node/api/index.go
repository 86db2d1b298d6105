package api

import (
	"cmp"
	"fmt"
)

// InstanceLabel returns an instance's display name on its node: "web", or "web[2]" if it has an index.
func InstanceLabel(service string, index *int) string {
	if index == nil {
		return service
	}
	return fmt.Sprintf("%s[%d]", service, *index)
}

// CompareIndexes compares two values of Instance.Index. A nil index counts as 0.
func CompareIndexes(a, b *int) int {
	var zero int
	return cmp.Compare(*cmp.Or(a, &zero), *cmp.Or(b, &zero))
}
