package s3

import (
	"net/http"
	"testing"
)

func TestSignedExpectOverHTTP2(t *testing.T) {
	if got := signedHeader(&http.Request{ProtoMajor: 2}, "expect"); got != "100-continue" {
		t.Errorf("the header that net/http has removed is signed as %q", got)
	}
}
