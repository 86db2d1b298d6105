package remote

import (
	"bytes"
	"cmp"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/minio/minio-go/v7/pkg/lifecycle"
)

// CheckLifecycle returns ErrLifecycle if a bucket has a rule that expires or archives objects. If the login may not read the rules, it returns nil.
func CheckLifecycle(ctx context.Context, opened Store) error {
	s, b, ok := bucketOf(opened)
	if !ok {
		return nil
	}
	_, err := retryWhileUnavailable(ctx, s, func(t *operationAttempt) (struct{}, error) { return struct{}{}, b.checkLifecycle(t) })
	if errors.Is(err, ErrDenied) {
		return nil
	}
	return err
}

// lifecycleTransitions lists the storage classes to which one lifecycle rule moves objects. The S3 library keeps only the last of each kind.
type lifecycleTransitions struct {
	Current []string `xml:"Transition>StorageClass"`
	// Old covers noncurrent versions. They matter because reads use the oldest version of an object.
	Old []string `xml:"NoncurrentVersionTransition>StorageClass"`
}

func (t lifecycleTransitions) movesToArchiveStorage() bool {
	return slices.ContainsFunc(slices.Concat(t.Current, t.Old), func(class string) bool { return class == "GLACIER" || class == "DEEP_ARCHIVE" })
}

func (b *s3Backend) checkLifecycle(t *operationAttempt) error {
	var text bytes.Buffer
	config, err := b.client.GetBucketLifecycle(context.WithValue(t.ctx, lifecycleBufferKey{}, &text), b.url.Bucket)
	switch err = b.classifyError(err); {
	case errors.Is(err, ErrDenied), errors.Is(err, ErrUnavailable) && !isUnexpectedXML(err):
		return err
	case err != nil: // the bucket has no rules, or the server does not support them
		return nil
	}
	var whole struct {
		Rules []lifecycleTransitions `xml:"Rule"`
	}
	if err := xml.Unmarshal(text.Bytes(), &whole); err != nil {
		return fmt.Errorf("read the lifecycle rules: %w", err)
	}
	for i, r := range config.Rules {
		expires := !r.Expiration.IsDaysNull() || !r.Expiration.IsDateNull()
		if lifecycleRuleCoversPrefix(r, b.prefix) && (expires || whole.Rules[i].movesToArchiveStorage()) {
			return fmt.Errorf("the bucket's lifecycle rule %.80q %w; remove the rule, or choose a prefix that it does not cover", r.ID, ErrLifecycle)
		}
	}
	return nil
}

func lifecycleRuleCoversPrefix(r lifecycle.Rule, prefix string) bool {
	scope := cmp.Or(r.RuleFilter.And.Prefix, r.RuleFilter.Prefix, r.Prefix)
	tagged := !r.RuleFilter.Tag.IsEmpty() || len(r.RuleFilter.And.Tags) > 0 // backup objects have no tags, so rules that filter by tag do not apply
	return r.Status == "Enabled" && !tagged && (strings.HasPrefix(prefix, scope) || strings.HasPrefix(scope, prefix))
}

// lifecycleBufferKey is the context key of a buffer into which lifecycleBodyCapturer copies the raw body of the last response.
type lifecycleBufferKey struct{}

type lifecycleBodyCapturer struct{ next http.RoundTripper }

func (c lifecycleBodyCapturer) RoundTrip(request *http.Request) (*http.Response, error) {
	answer, err := c.next.RoundTrip(request)
	if text, wanted := request.Context().Value(lifecycleBufferKey{}).(*bytes.Buffer); wanted && err == nil {
		text.Reset()
		teeResponseBody(answer, text)
	}
	return answer, err
}
