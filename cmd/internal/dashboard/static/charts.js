// Draws the overview's charts with uPlot.
"use strict";
(() => {
  const height = 180;
  const color = (name) => getComputedStyle(document.body).getPropertyValue(name).trim();
  const digits = (n) => n.toLocaleString("en", { maximumSignificantDigits: 3 });
  const milliseconds = (n) => (n >= 1000 ? `${digits(n / 1000)} s` : `${digits(n)} ms`);

  function bytes(n) {
    const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
    const power = Math.min(Math.floor(Math.log2(Math.max(n, 1)) / 10), units.length - 1);
    return `${digits(n / 1024 ** power)} ${units[power]}`;
  }

  const clock = uPlot.fmtDate("{HH}:{mm}:{ss}");
  const minute = uPlot.fmtDate("{HH}:{mm}");
  const date = uPlot.fmtDate("{D} {MMM}");
  const moment = uPlot.fmtDate("{D} {MMM} {HH}:{mm}");
  const at = (format, seconds) => format(new Date(seconds * 1000));

  const powersOfTwo = Array.from({ length: 60 }, (_, i) => 2 ** i);
  const charts = {
    operations: { format: digits, time: clock, series: [["Operations", "--accent"], ["Local FUSE requests", "--muted"]] },
    latency: { format: milliseconds, time: clock, series: [["Mean", "--accent"], ["P99", "--second"], ["Local FUSE P99", "--muted"]] },
    usage: { format: bytes, time: moment, series: [["Used", "--accent"]], axis: { incrs: powersOfTwo } },
  };

  function create(element, chart, data) {
    const axis = { stroke: color("--muted"), font: `11px ${getComputedStyle(element).fontFamily}`, ticks: { show: false } };
    const grid = { stroke: color("--line"), width: 1 };
    // Without a cursor, the legend shows the latest values.
    const shown = (format) => (plot, value, series, index) => {
      const v = index == null ? plot.data[series].at(-1) : value;
      return v == null ? "–" : format(v);
    };
    const plot = new uPlot({
      width: element.clientWidth,
      height,
      padding: [10, 24, 0, 0],
      cursor: { y: false, drag: { x: false } },
      scales: {
        x: { range: (_, min, max) => [Math.min(min, max - 30), max] },
        y: { range: (_, __, max) => [0, max > 0 ? max * 1.1 : 1] },
      },
      axes: [
        { ...axis, grid: { show: false }, size: 28, space: 70,
          values: (_, ticks, __, ___, step) => ticks.map((t) => at(step >= 86400 ? date : step >= 60 ? minute : clock, t)) },
        { ...axis, grid, size: 58, ...chart.axis, values: (_, ticks) => ticks.map(chart.format) },
      ],
      series: [
        { label: "Time", value: shown((t) => at(chart.time, t)) },
        ...chart.series.map(([label, name]) => ({
          label, stroke: color(name), width: 2, value: shown(chart.format),
          fill: chart.series.length === 1 ? color(name) + "1f" : undefined,
          points: { size: 4, fill: color(name), show: false, filter: isolated },
        })),
      ],
    }, data, element);
    new ResizeObserver(() => plot.setSize({ width: element.clientWidth, height })).observe(element);
    return plot;
  }

  // A value between two gaps has no line, so it needs a dot.
  function isolated(plot, series) {
    const values = plot.data[series];
    return [...values.keys()].filter((i) => values[i] != null && values[i - 1] == null && values[i + 1] == null);
  }

  async function update() {
    const response = await fetch("/charts.json");
    const all = await response.json();
    for (const [id, chart] of Object.entries(charts)) {
      const data = all[id];
      if (chart.plot && data[0]) {
        chart.plot.setData(data);
      } else if (data[0]?.length > 1) {
        chart.plot = create(document.getElementById(id), chart, data);
      }
    }
  }

  const tryUpdate = () => update().catch((err) => console.warn("cannot update the charts:", err));
  document.addEventListener("refreshed", tryUpdate);
  tryUpdate();
})();
