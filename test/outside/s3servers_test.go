package outside

import (
	"context"
	"maps"
	"path"
	"testing"

	"pillarbox/objstore/pool"
	"pillarbox/objstore/pool/layer"
	"pillarbox/objstore/pool/pooltest"
	"pillarbox/objstore/pool/s3pool"
	"pillarbox/test/harness"
	"pillarbox/test/provider"
)

// onS3Servers runs a test with an empty bucket on each third-party server.
func onS3Servers(t *testing.T, test func(t *testing.T, server *harness.S3Server, settings map[string]string)) {
	harness.Long(t)
	for name, start := range map[string]func(testing.TB) *harness.S3Server{"MinIO": harness.MinIO, "Garage": harness.Garage} {
		t.Run(name, func(t *testing.T) {
			server := start(t)
			test(t, server, provider.S3(t, server.Addr, server.AccessKey, server.SecretKey))
		})
	}
}

// withoutCreate is for a server that ignores If-None-Match. The shipper probes for that.
type withoutCreate struct{ pool.Store }

func (withoutCreate) Create(ctx context.Context, name string, data []byte) error {
	return pool.NoCreate{}.Create(ctx, name, data)
}

// retriedCreate is for MinIO, which drops the connection after it refuses a conditional upload.
type retriedCreate struct{ pool.Store }

func (s retriedCreate) Create(ctx context.Context, name string, data []byte) error {
	return layer.Retry(s.Store).Create(ctx, name, data)
}

func TestDriverOnS3Servers(t *testing.T) {
	onS3Servers(t, func(t *testing.T, server *harness.S3Server, settings map[string]string) {
		open := func(prefix string) pool.Store {
			own := maps.Clone(settings)
			own["prefix"] = prefix
			s, err := s3pool.Open(t.Context(), own)
			if err != nil {
				t.Fatal(err)
			}
			if path.Base(t.Name()) == "Garage" {
				return withoutCreate{s}
			}
			return retriedCreate{s}
		}
		server.Kill()
		server.Start()
		pooltest.Run(t, open("one"), open("one-more"))
	})
}

func TestPlainBucketOnS3Servers(t *testing.T) {
	onS3Servers(t, func(t *testing.T, _ *harness.S3Server, settings map[string]string) {
		h := newHost(t, "s3", settings)
		v := &vault{h, h.access[1], map[string][]byte{}}
		v.receive(3)
		h.shipped()
		if s := h.status(); s.says("POOL_VERSIONED") {
			t.Errorf("status reports %q", s.Problems)
		}
		checks(t, h.config, map[string]string{"Garage": "conditional write warning"}[path.Base(t.Name())])
		refuses(t, "holds no backups", "backup", "ls", "--key-file", v.keys, "--from", poolFile(t, settings, "type", "s3", "prefix", "unused"))
		h.burn()
		h.holds(path.Join(h.maildir("alice"), "new"), v.mail)
	})
}
