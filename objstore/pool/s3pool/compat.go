package s3pool

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/smithy-go"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"
)

// portableSigner leaves Accept-Encoding out of the signature. Google Cloud Storage
// rewrites that header before it verifies a request.
type portableSigner struct{ s3.HTTPSignerV4 }

func (p portableSigner) SignHTTP(ctx context.Context, c aws.Credentials, r *http.Request, hash, service, region string, at time.Time, opts ...func(*v4.SignerOptions)) error {
	const name = "Accept-Encoding"
	if values, ok := r.Header[name]; ok {
		delete(r.Header, name)
		defer func() { r.Header[name] = values }()
	}
	return p.HTTPSignerV4.SignHTTP(ctx, c, r, hash, service, region, at, opts...)
}

// withContentMD5 replaces the CRC32 of a request with Content-MD5, which Dell
// ECS and older MinIO releases require. Requests to Amazon S3 keep the SDK's default.
func withContentMD5(o *s3.Options) {
	if o.BaseEndpoint == nil {
		return
	}
	o.APIOptions = append(o.APIOptions, func(stack *middleware.Stack) error {
		if _, err := stack.Initialize.Remove("AWSChecksum:SetupInputContext"); err != nil {
			return err
		}
		return smithyhttp.AddContentChecksumMiddleware(stack)
	})
}

// requestRejected reports whether a provider may lack a request, as Google Cloud Storage lacks batch deletes.
func requestRejected(err error) bool {
	if throttled(err) || hasCode(err, "RequestTimeout") {
		return false
	}
	return slices.Contains([]int{http.StatusBadRequest, http.StatusMethodNotAllowed, http.StatusNotImplemented}, statusOf(err))
}

// throttled ignores the status, because Wasabi sends RequestRateLimitExceeded as a client error.
func throttled(err error) bool {
	return hasCode(err, "SlowDown", "RequestLimitExceeded", "RequestRateLimitExceeded")
}

func hasCode(err error, codes ...string) bool {
	response, ok := errors.AsType[smithy.APIError](err)
	return ok && slices.Contains(codes, response.ErrorCode())
}

// readableClass is the Check for storage_class.
func readableClass(value string) error {
	if class := types.StorageClass(strings.ToUpper(value)); class == types.StorageClassGlacier || class == types.StorageClassDeepArchive {
		return fmt.Errorf("objects in the archive class %s cannot be read on demand; use a class such as STANDARD_IA or GLACIER_IR", class)
	}
	return nil
}
