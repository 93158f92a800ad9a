package mon

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pillarbox/objstore"
)

const (
	keyCoverage     = prefixRecord + "coverage"
	unknownCoverage = "unknown"
)

var coverageReportWords = []string{"ship", "report", "uncovered"}

// coverageRecord is the shipper's latest count of the files that it leaves out.
type coverageRecord struct {
	Files *int64    `json:"files"` // nil while the shipper does not know
	Time  time.Time `json:"time"`
}

// ReportUncovered records how many files log shipping leaves out. Nil means that the number is unknown.
func (c S3Client) ReportUncovered(ctx context.Context, files *int64) error {
	count := unknownCoverage
	if files != nil {
		count = strconv.FormatInt(*files, 10)
	}
	return c(ctx, append(slices.Clone(coverageReportWords), count), nil, &struct{}{})
}

// cmdCoverageReport is "ship report uncovered FILES".
func (m *Monitor) cmdCoverageReport(ctx context.Context, args []string, _ map[string]string) (struct{}, error) {
	record := coverageRecord{Time: m.now().UTC()}
	if args[0] != unknownCoverage {
		files, err := strconv.ParseUint(args[0], 10, 63)
		if err != nil {
			return struct{}{}, fmt.Errorf("%q is not a number of files: %w", args[0], objstore.Invalid)
		}
		record.Files = new(int64(files))
	}
	put, err := putRecord(keyCoverage, record)
	if err != nil {
		return struct{}{}, err
	}
	return struct{}{}, m.write(ctx, put)
}

// noteCoverage warns about files that log shipping leaves out. Without a recent
// count from the shipper, it warns about all file data in OSD pools.
func (m *Monitor) noteCoverage(ctx context.Context, st *Status, cm *objstore.Map) error {
	if !cm.HasFlag(objstore.FlagShipped) {
		return nil
	}
	record, err := readRecord[coverageRecord](ctx, m, keyCoverage, clientv3.WithSerializable())
	if record != nil && m.now().Sub(record.Time).Abs() < maxShippingLag {
		st.Uncovered = record.Files
	}
	const advice = "run 'pillarbox health detail --data DIR' on the shipping host"
	if st.Uncovered == nil {
		var pools []string
		for _, p := range cm.Pools {
			if p.Kind == objstore.DataPool && p.Outside == nil && st.holdsFileData(p.ID) {
				pools = append(pools, fmt.Sprintf("the shipper has not confirmed that it covers the files in pool %s; %s", p.Name, advice))
			}
		}
		st.note(string(objstore.PoolNotCovered), HealthWarn, "log shipping may not cover the files in %d pools", pools)
	} else if files := *st.Uncovered; files > 0 {
		detail := fmt.Sprintf("a rebuild cannot restore %d files; %s", files, advice)
		st.Add(HealthCheck{string(objstore.PoolNotCovered), HealthWarn, fmt.Sprintf("log shipping does not cover %d files", files), []string{detail}})
	}
	return err
}

func (st *Status) holdsFileData(pool int) bool {
	return slices.ContainsFunc(st.OSDs, func(o OSDStatus) bool {
		return o.Report != nil && o.Report.Space != nil && o.Report.Space.Pools[pool].Logical > 0
	})
}
