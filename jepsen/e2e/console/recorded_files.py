"""Opens a session with a phone's photo, a PDF, voice messages, Arabic text, and files that have a script."""

import base64
import io
import math
import wave
from array import array
from typing import Any

from playwright.sync_api import expect
from tour import Tour

QUESTION = "وصلني جهاز iPhone 15 وشاشته مكسورة، فماذا أفعل؟"
ANSWER = """iPhone 15 مشمول بالضمان، وسنرسل لك جهازا جديدا.

1. أرسل الجهاز في علبته.
2. احتفظ بالفاتورة.

Our English support answers too."""
PDF = b"%PDF-1.4\n1 0 obj<</Type/Catalog>>endobj\ntrailer<</Root 1 0 R>>\n%%EOF\n"
PAGE = b"<!doctype html><script>alert(1)</script>"
DRAWING = b'<svg xmlns="http://www.w3.org/2000/svg" onload="alert(1)"><script>alert(2)</script></svg>'
# A JPEG of 12 megapixels. The noise gives it the size of a real one.
TAKE_PHOTO = """() => {
  const canvas = Object.assign(document.createElement("canvas"), {width: 3024, height: 4032});
  const pen = canvas.getContext("2d");
  const picture = pen.createImageData(3024, 4032);
  for (let i = 0; i < picture.data.length; i += 4) {
    const shade = i / picture.data.length * 160 + Math.random() * 24;
    picture.data[i] = shade; picture.data[i + 1] = 120; picture.data[i + 2] = 220 - shade; picture.data[i + 3] = 255;
  }
  pen.putImageData(picture, 0, 0);
  pen.fillRect(800, 700, 1400, 2600);
  return canvas.toDataURL("image/jpeg", 0.95).split(",")[1];
}"""


def inline(media_type: str, content: bytes) -> dict[str, Any]:
    """Returns a part as Google's Python SDK sends it, in URL-safe base64."""
    return {"inlineData": {"mimeType": media_type, "data": base64.urlsafe_b64encode(content).decode()}}


def document(name: str, media_type: str, content: bytes) -> dict[str, Any]:
    url = f"data:{media_type};base64,{base64.b64encode(content).decode()}"
    return {"type": "file", "file": {"filename": name, "file_data": url}}


def voice(seconds: int) -> tuple[bytes, bytes]:
    """Returns a tone as raw samples at 16 kHz, and as a WAV file."""
    samples = array("h", (int(8000 * math.sin(i / 6)) for i in range(16_000 * seconds))).tobytes()
    file = io.BytesIO()
    with wave.open(file, "wb") as writer:
        writer.setparams((1, 2, 16_000, 0, "NONE", ""))
        writer.writeframes(samples)
    return samples, file.getvalue()


def open_recorded_files(tour: Tour) -> None:
    page = tour.page
    photo = base64.b64decode(page.evaluate(TAKE_PHOTO))
    samples, wav = voice(3)
    parts = [
        {"type": "text", "text": QUESTION},
        inline("image/jpeg", photo),
        document("فاتورة 2026.pdf", "application/pdf", PDF),
        {"type": "input_audio", "input_audio": {"format": "wav", "data": base64.b64encode(wav).decode()}},
        inline("audio/L16;codec=pcm;rate=16000", samples),
    ]
    call = {"session_key": "claim", "input": [{"role": "user", "content": parts}], "output": ANSWER}
    ids = tour.site.post("/v1/calls", call)
    for name in ("traces", "context", "sessions"):
        page.goto(f"/ui/{name}/{ids['session_id' if name == 'sessions' else 'response_id']}")
        expect(page.locator(".media img").first).to_have_js_property("naturalWidth", 3024)
        for player in range(2):
            expect(page.locator(".media audio").nth(player)).to_have_js_property("duration", 3)
        assert len(page.content()) < 100_000, f"{page.url} holds its files"
        tour.inspect(f"files-{name}", "فاتورة 2026.pdf")

    expect(page.get_by_text("مشمول بالضمان")).to_have_css("direction", "rtl")
    expect(page.get_by_text("Our English support")).to_have_css("direction", "ltr")
    with page.expect_popup() as opened:
        page.locator(".media img").click()
    expect(opened.value.locator("img")).to_have_js_property("naturalWidth", 3024)
    opened.value.close()
    with page.expect_download() as download:
        page.get_by_role("link", name="فاتورة 2026.pdf").click()
    assert (download.value.suggested_filename, download.value.path().read_bytes()) == ("فاتورة 2026.pdf", PDF)

    playing = page.locator(".media audio").first
    playing.evaluate("audio => { audio.loop = audio.muted = true; return audio.play(); }")
    tour.site.post("/v1/calls", {"session_key": "claim", "input": "Any news?", "output": "It has shipped."})
    expect(page.get_by_text("It has shipped.")).to_be_visible()
    expect(playing).to_have_js_property("paused", False)
    page.goto("/ui/sessions")
    expect(page.get_by_role("link", name=QUESTION)).to_have_css("direction", "rtl")
    tour.inspect("files-list", QUESTION)
    open_files_with_scripts(tour)


def open_files_with_scripts(tour: Tour) -> None:
    """Goes to the address of each file. A script that ran would open a dialog, which fails the tour."""
    page = tour.page
    parts = [document("page.html", "text/html", PAGE), inline("image/svg+xml", DRAWING)]
    ids = tour.site.post("/v1/calls", {"input": [{"role": "user", "content": parts}], "output": "No."})
    page.goto(f"/ui/sessions/{ids['session_id']}")
    for name, content in (("page.html", PAGE), ("image.svg", DRAWING)):
        with page.expect_download() as download:
            page.get_by_role("link", name=name).evaluate("link => { location.href = link.href; }")
        assert download.value.path().read_bytes() == content
    disguised = [inline("image/png", PAGE), inline("image/png", DRAWING)]
    ids = tour.site.post("/v1/calls", {"input": [{"role": "user", "content": disguised}], "output": "No."})
    page.goto(f"/ui/sessions/{ids['session_id']}")
    addresses = page.locator(".media a").evaluate_all("links => links.map(link => link.href)")
    assert len(addresses) == len(disguised)
    for address in addresses:
        page.goto(address)
        assert page.evaluate("[document.contentType, origin, document.scripts.length]") == ["image/png", "null", 0]
    page.goto("/ui/sessions")
