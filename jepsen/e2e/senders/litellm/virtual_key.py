"""The proxy's custom_auth hook. It stands for a virtual key that has an owner, which would need PostgreSQL."""

from fastapi import Request
from litellm.proxy._types import UserAPIKeyAuth


async def authenticate(request: Request, api_key: str) -> UserAPIKeyAuth:
    return UserAPIKeyAuth(api_key=api_key, user_id="user-carol")
