"""Records ``podwire demo --network gossip``, and writes the README's animation of it."""

from __future__ import annotations

import asyncio
import io
import itertools
import json
import re
import sys
import tempfile
import time
from pathlib import Path
from typing import Any, Final, NamedTuple

from PIL import Image

from tests.support.browser import CHROMIUM
from tests.support.harness import Podwire
from tests.support.map_replay import application, show
from tests.support.paths import ROOT
from tests.support.protocol_view import DEMO_URL, follow

ANIMATION: Final = ROOT / "docs/img/gossip.gif"
MAX_BYTES: Final = 1_000_000
COLORS: Final = 32
SHADES: Final = 12
FRAME_S: Final = 0.5
# A step with more frames is shown faster.
MAX_STEP_FRAMES: Final = 8
# The size differs from run to run.  While it is too large, one frame in this many is left out.
THINNING: Final = 10
# Only this long after each notable event is shown; the idle time between them is skipped.
SHOWN_S: Final = 1.5
# The last frame of a step stays, so that its text can be read.
HOLD_S: Final = 1.5
CAPTION: Final = """(() => {
  const style = "flex: 1; font-size: 18px; font-weight: 600";
  window.caption = Object.assign(document.createElement("div"), { style });
  const toolbar = view.element.firstElementChild;
  for (const each of toolbar.children) each.style.display = "none";
  toolbar.append(caption);
  const { left, right, bottom } = document.querySelector(".stage").getBoundingClientRect();
  return [left, toolbar.getBoundingClientRect().top, right, bottom].map(Math.round);
})()"""


class Recording(NamedTuple):
    """The lines of the protocol's stream, and the start and title of each step."""

    lines: list[Any]
    steps: list[tuple[float, str]]


async def record(home: Path) -> Recording:
    """Run the demo, and follow the stream of the map that it serves."""
    cluster, recording = Podwire(home, "demo"), Recording([], [])
    argv = ("-m", "podwire", "demo", "--network", "gossip")
    demo = await asyncio.create_subprocess_exec(
        sys.executable, *argv, env=cluster.env, stdout=asyncio.subprocess.PIPE
    )
    assert demo.stdout is not None
    async with asyncio.TaskGroup() as group:
        async for data in demo.stdout:
            print(line := data.decode().rstrip(), flush=True)
            if found := DEMO_URL.search(line):
                group.create_task(follow(*found.groups(), recording.lines))
            elif recording.lines and (found := re.fullmatch(r"\[\d+\] (.*)", line)):
                recording.steps.append((time.time(), found[1]))
    assert await demo.wait() == 0, "the demo failed"
    return recording


def moments(recording: Recording, start: float, end: float) -> list[float]:
    """Return the times of a step's frames."""
    events = [each for line in recording.lines for each in line["events"]]
    notable = [e["t"] for e in events if not e.get("routine") and start <= e["t"] < end]
    times = (start + number * FRAME_S for number in range(int((end - start) / FRAME_S)))
    shown = [each for each in times if any(-FRAME_S <= each - at < SHOWN_S for at in notable)]
    count = min(len(shown), MAX_STEP_FRAMES)
    return [shown[(number + 1) * len(shown) // count - 1] for number in range(count)]


async def render(recording: Recording, profile: Path) -> list[tuple[Image.Image, float]]:
    """Replay the recording in the map's view; return each frame with its duration."""
    frames = []
    steps = [*recording.steps, (recording.lines[-1]["now"], "")]
    async with application(profile) as page:
        await page.use_animations()
        await show(page, recording.lines)
        box = await page.evaluate(CAPTION)
        for (start, title), (end, _) in itertools.pairwise(steps):
            for at in (times := moments(recording, start, end)):
                await page.evaluate(f"caption.textContent = {json.dumps(title)}; view.seek({at})")
                image = Image.open(io.BytesIO(await page.screenshot())).convert("RGB").crop(box)
                frames.append((image, HOLD_S if at == times[-1] else FRAME_S))
    return frames


def encode(frames: list[tuple[Image.Image, float]]) -> bytes:
    """Return a GIF.  All frames share a palette, so that only their differences are stored."""
    samples = [image for image, duration in frames if duration == HOLD_S]
    width, height = samples[0].size
    sheet = Image.new("RGB", (width, height * len(samples)))
    for number, image in enumerate(samples):
        sheet.paste(image, (0, number * height))
    # The first method keeps rare, strong colors, and the second the shades of the background.
    colors = sheet.quantize(COLORS, Image.Quantize.FASTOCTREE).getpalette()[: 3 * COLORS]
    colors += sheet.quantize(SHADES, Image.Quantize.MEDIANCUT).getpalette()[: 3 * SHADES]
    palette = Image.new("P", (1, 1))
    palette.putpalette(colors)
    first, *others = (
        each.quantize(palette=palette, dither=Image.Dither.NONE) for each, _ in frames
    )
    durations = [round(duration * 1000) for _, duration in frames]
    first.save(
        file := io.BytesIO(), "GIF", append_images=others, duration=durations, loop=0, optimize=True
    )
    return file.getvalue()


def encode_within_limit(frames: list[tuple[Image.Image, float]]) -> bytes:
    """Return a GIF below MAX_BYTES, if that is possible with the last frame of each step."""
    while len(data := encode(frames)) >= MAX_BYTES:
        passing = [index for index, (_, duration) in enumerate(frames) if duration != HOLD_S]
        if not passing:
            break
        frames = [frame for index, frame in enumerate(frames) if index not in passing[::THINNING]]
    return data


def main() -> None:
    """Write the animation."""
    if not CHROMIUM:
        sys.exit("Chromium is not installed")
    with tempfile.TemporaryDirectory(prefix="pw-", ignore_cleanup_errors=True) as directory:
        recording = asyncio.run(record(Path(directory)))
        frames = asyncio.run(render(recording, Path(directory, "browser")))
    data = encode_within_limit(frames)
    if len(data) >= MAX_BYTES:
        sys.exit(f"the animation has {len(data)} bytes, expected fewer than {MAX_BYTES}")
    ANIMATION.write_bytes(data)
    print(ANIMATION)


if __name__ == "__main__":
    main()
