package mon

import (
	"context"
	"fmt"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pillarbox/objstore"
)

const keyShipped = prefixRecord + "shipped"

// maxShippingLag is the lag beyond which a cluster's health warns.
const maxShippingLag = 10 * time.Minute

var shipReportWords = []string{"ship", "report"}

// ShippingStatus is the progress of a cluster's log shipping, as the shipper last reported it.
type ShippingStatus struct {
	AsOf       time.Time `json:"as_of,omitzero"`        // everything committed by then is shipped
	LagSeconds *int64    `json:"lag_seconds,omitempty"` // the age of AsOf; nil if it is unknown
}

// ReportShipped records that everything that was committed lag ago is shipped.
func (c S3Client) ReportShipped(ctx context.Context, lag time.Duration) error {
	return c(ctx, append(slices.Clone(shipReportWords), lag.String()), nil, &struct{}{})
}

// cmdShipReport is "ship report LAG".
func (m *Monitor) cmdShipReport(ctx context.Context, args []string, _ map[string]string) (struct{}, error) {
	asOf, err := m.timeAgo(args[0])
	if err != nil {
		return struct{}{}, fmt.Errorf("shipping lag: %w", err)
	}
	put, err := putRecord(keyShipped, ShippingStatus{AsOf: asOf})
	if err != nil {
		return struct{}{}, err
	}
	return struct{}{}, m.write(ctx, put)
}

// noteShipping adds the shipping lag to the status of a cluster that is shipped.
func (m *Monitor) noteShipping(ctx context.Context, st *Status) error {
	if !slices.Contains(st.Flags, objstore.FlagShipped) {
		return nil
	}
	s, err := readRecord[ShippingStatus](ctx, m, keyShipped, clientv3.WithSerializable())
	if s == nil { // shippers of older releases do not report
		st.Shipping = &ShippingStatus{}
		return err
	}
	st.Shipping, s.LagSeconds = s, m.shippingLag.seconds(s.AsOf, m.now())
	if s.LagSeconds == nil {
		return nil
	}
	if lag := time.Duration(*s.LagSeconds) * time.Second; lag > maxShippingLag {
		detail := fmt.Sprintf("the changes of the last %v are not known to be shipped; run 'pillarbox health detail --data DIR' on the shipping host", lag)
		st.Add(HealthCheck{string(objstore.PoolBehind), HealthWarn, "log shipping is behind", []string{detail}})
	}
	return nil
}
