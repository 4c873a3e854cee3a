// Charts of load over time: line charts for the cluster, and a heat map of its partitions.

import { useEffect, useRef, useState } from "preact/hooks";
import type { History, Step } from "../api";
import { count, duration, timeOfDay } from "../format";
import type { Route } from "../route";
import { type Tab, Tabs } from "./layout";

export function windowOf(route: Route): string {
  return route.get("window") === "hours" ? "hours" : "minutes";
}

export function WindowTabs({ route }: { route: Route }) {
  const tabs: Tab[] = [
    ["5 minutes", route.with({ window: "minutes" }), windowOf(route) === "minutes"],
    ["4 hours", route.with({ window: "hours" }), windowOf(route) === "hours"],
  ];
  return <Tabs label="Time window" tabs={tabs} />;
}

/**
 * Returns the number of columns to draw: one per step, but with a minimum, so that a recently
 * started node's few steps are not stretched into wide blocks.
 */
function columnsOf(history: History): number {
  return Math.max(history.steps.length, history.stepsMax / 5);
}

function TimeAxis({ history }: { history: History }) {
  return (
    <div class="axis">
      <span>{duration(columnsOf(history) * history.stepSeconds * 1_000)} ago</span>
      <span>now</span>
    </div>
  );
}

type Line = { name: string; value: (step: Step) => number };

type LineChartProps = { title: string; history: History; lines: Line[]; format: (value: number) => string };

export function LineChart({ title, history, lines, format }: LineChartProps) {
  const columns = columnsOf(history);
  const highest = Math.max(0, ...lines.flatMap((line) => history.steps.map(line.value)));
  const points = ({ value }: Line) =>
    history.steps.map((step, at) => [
      columns - history.steps.length + at,
      98 - (96 * value(step)) / (highest || 1),
    ]);
  return (
    <figure class="card">
      <figcaption class="row">
        <strong>{title}</strong>
        {lines.length > 1 &&
          lines.map(({ name }, at) => (
            <span key={name} class={`legend line-${at}`}>
              {name}
            </span>
          ))}
        <span class="muted last">highest {format(highest)}</span>
      </figcaption>
      <svg
        viewBox={`0 0 ${columns - 1} 100`}
        preserveAspectRatio="none"
        role="img"
        aria-label={`${title} over time`}
      >
        {lines.map((line, at) => (
          <polyline key={line.name} class={`line-${at}`} points={points(line).join(" ")} />
        ))}
      </svg>
      <TimeAxis history={history} />
    </figure>
  );
}

/** A heat map with one column per step, and one row per partition or range of partitions. */
export function HeatMap({ history }: { history: History }) {
  const canvas = useRef<HTMLCanvasElement>(null);
  const [pointed, setPointed] = useState("");
  const { steps, partitions, partitionsPerRow } = history;
  const [columns, rows] = [columnsOf(history), Math.ceil(partitions / partitionsPerRow)];
  const highest = Math.max(0, ...steps.flatMap((step) => step.rows));

  useEffect(() => {
    const context = canvas.current?.getContext("2d");
    if (!context) return;
    context.clearRect(0, 0, columns, rows);
    // A single colour with varying opacity works in both colour schemes.
    context.fillStyle = "#e8590c";
    steps.forEach((step, at) => {
      step.rows.forEach((rate, row) => {
        context.globalAlpha = Math.sqrt(rate / (highest || 1));
        context.fillRect(columns - steps.length + at, row, 1, 1);
      });
    });
  }, [steps, columns, rows, highest]);

  const point = ({ offsetX, offsetY, currentTarget }: MouseEvent) => {
    const { clientWidth, clientHeight } = currentTarget as HTMLElement;
    const row = Math.floor((offsetY / clientHeight) * rows);
    const step = steps[Math.floor((offsetX / clientWidth) * columns) - columns + steps.length];
    const [first, last] = [row * partitionsPerRow, Math.min((row + 1) * partitionsPerRow, partitions) - 1];
    const name = first === last ? `Partition ${first}` : `The busiest of partitions ${first} to ${last}`;
    setPointed(step ? `${name} at ${timeOfDay(step.timeMs)}: ${count(step.rows[row] ?? 0)} a second` : "");
  };
  return (
    <figure class="card">
      <figcaption class="row">
        <strong>Operations by partition</strong>
        <span class="muted">{pointed || `Partition 0 is at the top, ${partitions - 1} at the bottom.`}</span>
        <span class="muted last">
          0 <span class="scale" /> {count(highest)} a second
        </span>
      </figcaption>
      <canvas
        ref={canvas}
        width={columns}
        height={rows}
        role="img"
        aria-label="Heat map of the partitions. The table below has their current load."
        onPointerMove={point}
        onPointerLeave={() => setPointed("")}
      />
      <TimeAxis history={history} />
    </figure>
  );
}
