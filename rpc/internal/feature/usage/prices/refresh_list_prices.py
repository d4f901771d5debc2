"""Rewrites list_prices.txt from the installed packages litellm and genai-prices, and prints their disagreements.

genai-prices knows when a price changed and keeps retired models. LiteLLM has more exact names, and wins a disagreement.
The prices of periods that have ended stay in the list, because old calls still cost them.
"""

import datetime
import json
import re
import sys
from importlib import metadata
from pathlib import Path
from typing import Any

from genai_prices.data import providers

# The makers, as genai-prices and LiteLLM name them. Hosts of other makers' models are left out.
MAKERS = {
    "anthropic": (["anthropic"], r"claude-"),
    "aws": (["bedrock", "bedrock_converse"], r"amazon\.(nova|titan)|meta\.llama"),
    "cohere": (["cohere", "cohere_chat"], r"command-.*\d{4}|embed-|rerank-"),
    "deepseek": (["deepseek"], r"deepseek-"),
    "google": (
        ["gemini", "vertex_ai-language-models", "vertex_ai-embedding-models"],
        r"gemini-(\d|emb|live|nano|transcribe)|text-",
    ),
    "mistral": (["mistral"], r"(code|dev|magi|mini|mi|pix)stral.*-(\d{4}|latest|\d|embed)$"),
    "openai": (
        ["openai"],
        r"gpt-(\d|audio|image|live|realtime|transcribe)|o\d|text-embedding|codex-|chatgpt-(4o|image)|tts-|whisper-",
    ),
    "voyageai": (["voyage"], r"voyage-|rerank-"),
    "x-ai": (["xai"], r"grok-"),
}
# Usage does not count what these models are billed for, such as video or the length of a connection.
UNCOUNTED = r"gpt-live-\d|realtime-translate|duplex|imagine|voice|sonic|omni|multimodal"
PROVISIONAL = r"beta|experimental|:free|\.ft-"
# Such a model is listed only with the prices of its audio or images.
MEDIA_MODEL = r"audio|realtime|tts|transcribe|whisper|image|banana|live"
# Each field of MediaPrices: its keys in LiteLLM and genai-prices, and the text price that its tiers follow.
MEDIA_KEYS = {
    "audio_input": ("input_cost_per_audio_token", "input_audio_mtok", 0),
    "cached_audio_input": ("cache_read_input_audio_token_cost", "cache_audio_read_mtok", 2),
    "audio_output": ("output_cost_per_audio_token", "output_audio_mtok", 1),
    "image_input": ("input_cost_per_image_token", "input_image_mtok", 0),
    "cached_image_input": ("cache_read_input_image_token_cost", "cache_image_read_mtok", 2),
    "image_output": ("output_cost_per_image_token", "output_image_mtok", 1),
    "characters": ("input_cost_per_character", "input_mchars", 0),
}
# LiteLLM 1.115.1 has 1000 times the price of its siblings, and genai-prices has none.
IMPLAUSIBLE = {"embed-multilingual-light-v3.0"}
LITELLM_KEYS = (
    "input_cost_per_token",
    "output_cost_per_token",
    "cache_read_input_token_cost",
    "cache_creation_input_token_cost",
)
GENAI_KEYS = ("input_mtok", "output_mtok", "cache_read_mtok", "cache_write_mtok")
SERVICES = {"": "", "batch": "_batches"} | {name: f"_{name}" for name in ("flex", "priority", "fast", "ultrafast")}
LIST = Path(__file__).with_name("list_prices.txt")
RELEASE = r"-(20\d\d-\d\d-\d\d|20\d{6})$"

Amounts = tuple[float | None, ...]
# The prices from one date on, by service tier and input size.
Sheet = dict[tuple[str, int], Amounts]
# The sheets of a model by their first day. The first has "".
Sheets = dict[str, Sheet]
# The fields of MediaPrices.
Media = dict[str, Any]


def litellm_sheet(entry: dict[str, Any]) -> Sheet:
    sizes = {int(m[1]) for key in entry if (m := re.fullmatch(r"input_cost_per_token_above_(\d+)k_tokens", key))}
    sheet: Sheet = {}
    for service, suffix in SERVICES.items():
        for size in [0, *sorted(sizes)]:
            above = f"_above_{size}k_tokens" if size else ""
            if LITELLM_KEYS[0] + above + suffix in entry:
                amounts = [entry.get(key + above + suffix) for key in LITELLM_KEYS]
                per_million = [None if a is None else round(a * 1e6, 9) for a in amounts]
                per_million[1] = per_million[1] or 0
                sheet[service, size * 1000] = (*per_million, entry.get("input_cost_per_query"))
    return sheet


def litellm_sheets(entry: dict[str, Any]) -> Sheets:
    sheets = {"": litellm_sheet(entry)}
    for change in entry.get("scheduled_pricing", []):
        entry = entry | change
        sheets[change["effective_at"][:10]] = litellm_sheet(entry)
    return sheets


def genai_rows(price: Any, service: str) -> Sheet:
    values = [getattr(price, key, None) for key in GENAI_KEYS]

    def at(value: Any, size: int) -> float | None:
        if hasattr(value, "tiers"):
            return float([value.base, *(t.price for t in value.tiers if t.start <= size)][-1])
        return None if value is None else float(value)

    sheet: Sheet = {}
    for size in {0, *(t.start for value in values for t in getattr(value, "tiers", []))}:
        first, second, *rest = (at(value, size) for value in values)
        sheet[service, round(size, -3)] = (first, second or 0, *rest, None)
    return sheet


def genai_sheets(model: Any) -> Sheets:
    constraints = [p.constraint for p in model.prices if p.constraint] if isinstance(model.prices, list) else []
    if not all(hasattr(c, "start_date") for c in constraints):
        return {}  # it depends on the time of day
    dates = ["", *sorted(c.start_date.isoformat() for c in constraints)]
    sheets = {}
    for date, following in zip(dates, [*dates[1:], "2200-01-01"], strict=True):
        last_day = datetime.datetime.fromisoformat(following) - datetime.timedelta(days=1)
        standard = sheets[date] = genai_rows(model.get_prices(last_day), "")
        base = standard["", 0]
        for variant in model.price_variants or []:
            service = next(iter(variant.when.values()))
            rows = genai_rows(model.get_prices(last_day, variant.when), service)
            if service in SERVICES and rows[service, 0] != base:
                standard.update(rows)
    return sheets


def listed_sheets() -> dict[str, Sheets]:
    table: dict[str, Sheets] = {}
    for name, date, service, size, numbers in re.findall(
        r"^(?:([^# ]+) | +(?:([\d-]{10}) )?(?:([a-z]+) )?(?:>(\d+) )?)= ([^;\n]*)", LIST.read_text(), re.MULTILINE
    ):
        if name:
            sheets = table[name] = {}
        amounts = [None if word == "-" else float(word) for word in numbers.split()]
        sheets.setdefault(date, {})[service, int(size or 0)] = (*amounts, None, None, None)[:5]
    return table


def period(sheets: Sheets, day: str) -> str:
    return max(date for date in sheets if date <= day)


def agree(sheet: Sheet, other: Sheet) -> bool:
    return sheet["", 0][:2] == other["", 0][:2]


def completed(sheet: Sheet, other: Sheet) -> Sheet:
    """Adds the service tiers that only the other sheet has, if both have the same standard price."""
    services = {service for service, _ in sheet}
    return sheet | {key: amounts for key, amounts in other.items() if key[0] not in services and agree(sheet, other)}


def reconcile(name: str, litellm: Sheets, genai: Sheets, listed: Sheets, today: str) -> Sheets:
    if ("", 0) not in litellm[""]:
        return genai
    if not genai:
        return litellm
    first_change = min(litellm.keys() - {""}, default="9")
    start = max(date for date in genai if date <= today and date < first_change)
    sheets = dict(genai)
    for date in sorted(date for date in genai | litellm if date >= start):
        dated, exact = genai[period(genai, date)], litellm[period(litellm, date)]
        # LiteLLM may lag behind a change that the list already has.
        is_announced = date not in litellm and date in listed and agree(dated, listed[date])
        if agree(dated, exact) or is_announced:
            sheets[date] = completed(dated, exact)
        elif date == start or date in litellm:
            print(f"{name} {date}: LiteLLM {exact['', 0][:2]}, genai-prices {dated['', 0][:2]}", file=sys.stderr)
            sheets[date] = exact
    return sheets


def with_history(sheets: Sheets, listed: Sheets, today: str) -> Sheets:
    if not sheets or not listed:
        return sheets
    if len(listed) == 1:
        # genai-prices matches by prefix, so it may give a model whose price never changed the history of a sibling.
        current = period(sheets, today)
        is_unchanged = agree(listed[""], sheets[current])
        return {"": sheets[current]} | {d: sheets[d] for d in sheets if d > today} if is_unchanged else sheets
    start = period(listed, today)
    past = {date: completed(listed[date], sheets[period(sheets, date)]) for date in listed if date < start}
    return past | {start: sheets[period(sheets, start)]} | {date: sheets[date] for date in sheets if date > start}


def search_price(entry: dict[str, Any], model: Any, today: str) -> float | None:
    """Prefers genai-prices: LiteLLM has the price of OpenAI's preview tool for some models."""
    prices = model.get_prices(datetime.datetime.fromisoformat(today)) if model else None
    per_thousand = getattr(prices, "web_searches_kcount", None)
    if per_thousand is not None:
        return float(per_thousand) / 1000
    price: float | None = entry.get("search_context_cost_per_query", {}).get("search_context_size_medium")
    return price


def genai_media(model: Any, day: str) -> Media:
    prices = model.get_prices(datetime.datetime.fromisoformat(day)) if model else None
    values = {field: getattr(prices, key, None) for field, (_, key, _) in MEDIA_KEYS.items()}
    return {field: float(getattr(value, "base", value)) for field, value in values.items() if value is not None}


def media_prices(name: str, entry: dict[str, Any], model: Any, day: str, text: Amounts) -> Media:
    """Returns the standard prices on a day. LiteLLM wins, unless genai-prices knows of a change."""
    if not re.search(MEDIA_MODEL, name) and not re.match(r"gemini-\d", name):
        return {}
    for change in entry.get("scheduled_pricing", []):
        if change["effective_at"][:10] <= day:
            entry = entry | change
    exact = {}
    for field, (key, _, i) in MEDIA_KEYS.items():
        if entry.get(key):  # one that equals the price of text also has its history
            exact[field] = text[i] if entry[key] == entry.get(LITELLM_KEYS[i]) else entry[key] * 1e6
    if entry.get("mode") != "audio_speech":
        exact.pop("characters", None)
    if entry.get("mode") == "audio_transcription" and entry.get("input_cost_per_second"):
        exact["per_minute"] = entry["input_cost_per_second"] * 60
    dated = genai_media(model, day)
    has_changed = genai_media(model, "2000-01-01") != genai_media(model, "2200-01-01")
    media = exact | dated if has_changed else dated | exact
    if not re.search(MEDIA_MODEL, name) and media.get("audio_input", text[0]) == text[0]:
        return {"audio_input": text[0], "cached_audio_input": text[2]} | media  # Gemini's one price for all input
    return media


def image_kinds(name: str, litellm: dict[str, Any]) -> dict[str, float]:
    pattern = re.compile(rf"(low|medium|high)/(\d+)-x-(\d+)/{re.escape(name)}")
    found = {m: entry for key, entry in litellm.items() if (m := pattern.fullmatch(key))}
    return {f"{m[1]}/{m[2]}x{m[3]}": entry["input_cost_per_image"] for m, entry in found.items()}


def tier_media(media: Media, standard: Amounts, tier: Amounts) -> Media:
    """Scales the standard prices like those of text. Many of LiteLLM's tiers give audio the price of text."""
    scaled = {}
    for field, price in media.items():
        if field in MEDIA_KEYS and price:
            i = MEDIA_KEYS[field][2]
            i = i if standard[i] and tier[i] else 0
            price *= (tier[i] or 1) / (standard[i] or 1)
        if price:
            scaled[field] = price if isinstance(price, dict) else float(f"{price:g}")
    return scaled


def rows(name: str, sheets: Sheets, per_search: float | None, media: dict[str, Media]) -> str:
    text = ""
    for date, sheet in sorted(sheets.items()):
        for (service, size), amounts in sorted(sheet.items()):
            conditions = " ".join(filter(None, [date, service, f">{size}" if size else ""]))
            row = amounts if conditions else (*amounts, per_search)
            numbers = " ".join("-" if a is None else f"{a:g}" for a in row).rstrip(" -")
            own = tier_media(media[date], sheet["", 0], amounts)
            if conditions:
                own.pop("per_image_kind", None)
            if own:
                numbers += " ; " + json.dumps(own, separators=(",", ":"))
            text += f"{'  ' + conditions if conditions else name} = {numbers}\n"
    return text


def main() -> None:
    path = metadata.distribution("litellm").locate_file("litellm/model_prices_and_context_window_backup.json")
    litellm, today = json.loads(Path(str(path)).read_text()), datetime.datetime.now(datetime.UTC).date().isoformat()
    listed = listed_sheets()
    text = f"""# List prices in USD, written by refresh_list_prices.py from the price data of LiteLLM \
{metadata.version("litellm")} (BerriAI) and
# genai-prices {metadata.version("genai-prices")} (Pydantic), both under the MIT license.
#
# model = input output cached_input cache_creation per_call per_web_search ; MediaPrices as JSON
# The first four are per million tokens, and - is an absent one.
# An indented row is a tier of the model above it, with its first day, service tier and >input size.
date {today}
"""
    for maker, (litellm_providers, pattern) in MAKERS.items():
        provider = next(p for p in providers if p.id == maker)
        entries = {re.sub(r"-(0|latest)$", "", m.id) if maker == "anthropic" else m.id: {} for m in provider.models}
        for source in reversed(litellm_providers):
            for key, entry in litellm.items():
                if entry.get("litellm_provider") == source and not (maker == "aws" and "/" in key) and "-x-" not in key:
                    entries[key.split("/")[-1]] = entry
        table: dict[str, tuple[Sheets, dict[str, Media]]] = {}
        text += f"\n# {provider.name}\n"
        for name, entry in sorted(entries.items()):
            if not re.match(pattern, name) or re.search(f"{UNCOUNTED}|{PROVISIONAL}", name) or name in IMPLAUSIBLE:
                continue
            model = provider.find_model(name)
            known = listed.get(name, {})
            sheets = reconcile(name, litellm_sheets(entry), genai_sheets(model) if model else {}, known, today)
            sheets = with_history(sheets, known, today)
            if not sheets or sheets[""]["", 0][0] is None:  # it has no price per token
                sheets = {"": {("", 0): (0, 0, None, None, None)}}
            media = {day: media_prices(name, entry, model, day or "2000-01-01", sheets[day]["", 0]) for day in sheets}
            if kinds := image_kinds(name, litellm):
                media[""]["per_image_kind"] = kinds
            has_price = media[""] if re.search(MEDIA_MODEL, name) else any(sheets[""]["", 0])
            if has_price and (sheets, media) != table.get(re.sub(RELEASE, "", name)):
                table[name] = sheets, media
                text += rows(name, sheets, search_price(entry, model, today), media)
    LIST.write_text(text)


if __name__ == "__main__":
    main()
